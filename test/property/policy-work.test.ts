import { once } from "node:events";
import { Worker } from "node:worker_threads";
import * as fc from "fast-check";
import { afterAll, expect, test } from "vitest";
import { GLOBS, largePolicy, type Recipe, SECTIONS } from "../support/policy/large-policies.ts";
import type { PolicyEdit } from "../support/policy/policy-functions.ts";
import { effort, sample } from "../support/runner/effort.ts";

/** Blocks of JavaScript. A core runs about 100 million in a second. */
const BLOCKS_MAX = 150_000_000;
/** These are computed for each request, or for each page of a scan. */
const REPEATED_BLOCKS_MAX: Readonly<Record<string, number>> = {
  "later lookup": 75_000_000,
  "later fingerprint": 100_000,
};

const PLAIN: Omit<Recipe, "sections"> = { globs: ["leadingStar"], hasTags: false, listLength: 1, hasAliases: false };
const REPEATED = { ...PLAIN, listLength: 5_000, hasAliases: true };
const OVERLAPPING: Recipe = { ...PLAIN, sections: ["immutable", "never"] };
/** The worst known case of each function. */
const WORST: readonly Recipe[] = [
  { ...PLAIN, sections: ["concerns", "never", "immutable"], globs: ["negation", "name"], hasTags: true },
  { ...REPEATED, sections: ["immutable", "concerns"], globs: ["classes"], hasTags: true },
  { ...PLAIN, sections: ["immutable"], globs: ["wildProduct"] },
  { ...PLAIN, sections: ["quotas"], globs: ["stars", "longName"] },
  { ...PLAIN, sections: ["exports"], globs: ["stars", "longName"], hasTags: true },
  { ...PLAIN, sections: ["exports"], globs: ["words"], hasTags: true },
  { ...PLAIN, sections: ["bandwidth", "limits", "prices"] },
  { ...PLAIN, sections: ["expiry", "retention"] },
  { ...REPEATED, sections: ["retention", "immutable"] },
  { ...REPEATED, sections: ["platforms"] },
  { ...REPEATED, sections: ["regions", "networks"] },
  { ...REPEATED, sections: ["exceptions"] },
  { ...REPEATED, sections: ["keys"] },
  { ...REPEATED, sections: ["identities"] },
  { ...REPEATED, sections: ["follow"] },
  { ...REPEATED, sections: ["dockerHub"], globs: ["product"] },
];

const RECIPES = fc.record({
  sections: fc
    .uniqueArray(fc.constantFrom(...keysOf(SECTIONS)), { minLength: 1, maxLength: 3 })
    .filter((sections) => !(sections.includes("follow") && sections.includes("expiry"))),
  globs: fc.array(fc.constantFrom(...keysOf(GLOBS)), { minLength: 1, maxLength: 2 }),
  hasTags: fc.boolean(),
  listLength: fc.constantFrom(1, 30, 5_000),
  hasAliases: fc.boolean(),
});

const counter = new Worker(new URL("../support/policy/count-work-thread.ts", import.meta.url), {
  resourceLimits: { maxOldGenerationSizeMb: 512 },
});
afterAll(async () => await counter.terminate());

function keysOf<Key extends string>(record: Readonly<Record<Key, unknown>>): Key[] {
  return Object.keys(record).filter((key): key is Key => key in record);
}

/** Returns the functions that do too much work, with their counts. */
async function excessOf(recipe: Recipe, regionCount: number): Promise<readonly (readonly [string, number])[]> {
  const edit: PolicyEdit = { before: largePolicy(recipe), after: largePolicy(recipe, 1), regionCount };
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
  counter.postMessage(edit);
  const counts: readonly (readonly [string, number])[] = (await once(counter, "message")).flat();
  expect(Math.max(...counts.map(([, blocks]) => blocks))).toBeGreaterThan(10_000);
  return counts.filter(([name, blocks]) => blocks > (REPEATED_BLOCKS_MAX[name] ?? BLOCKS_MAX));
}

test("no function of a policy at the limits does unbounded work", { timeout: effort(300_000, 7_200_000) }, async () => {
  const examples = [OVERLAPPING, ...sample(WORST, 1)].map((recipe): [Recipe, number] => [recipe, 3]);

  await fc.assert(
    fc.property(RECIPES, fc.constantFrom(2, 3, 30), async (recipe, regionCount) => {
      expect(await excessOf(recipe, regionCount)).toEqual([]);
    }),
    { examples, numRuns: examples.length + effort(1, 100), endOnFailure: true },
  );
});
