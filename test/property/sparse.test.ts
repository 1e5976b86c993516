import * as fc from "fast-check";
import { expect, test } from "vitest";
import { SimKv } from "../../cluster-sim/ports/sim-kv.ts";
import { winnerOf } from "../../shared/crdt/register.ts";
import { linkValue } from "../../shared/crdt/sparse.ts";
import {
  fetchContents,
  imageNamed,
  indexOf,
  openMetadata,
  push,
  REPO,
  sync,
} from "../support/fixtures/metadata-fixture.ts";
import { effort } from "../support/runner/effort.ts";

const [NEVER, SOMETIMES] = [imageNamed("never pushed"), imageNamed("sometimes pushed")];
const SMALL = indexOf([NEVER, SOMETIMES]);
/** Too large to travel in its op. */
const LARGE = indexOf([NEVER, ...Array.from({ length: 250 }, () => SOMETIMES)]);

const STEPS = fc.array(
  fc.tuple(fc.boolean(), fc.constantFrom("push without", "push with", "delete", "sync", "fetch")),
  { minLength: 3 },
);

test("in any order of pushes and deletes, all nodes show a sparse index and link only parts that a push had", async () => {
  await fc.assert(
    fc.property(fc.constantFrom(SMALL, LARGE), STEPS, async ({ digest, mediaType, bytes }, steps) => {
      const open = async (name: string) => await openMetadata(new SimKv(), name, { opLogOpsMax: 2 });
      const [eu, us, late] = [await open("eu"), await open("us"), await open("ap")];
      const key = { kind: "manifest", repo: REPO, digest } as const;
      for (const [isInEu, step] of steps) {
        const [node, other] = isInEu ? [eu, us] : [us, eu];
        if (step === "sync") await sync(other, node);
        else if (step === "fetch") await fetchContents(other, node);
        else if (step === "delete") {
          await node.transact("tester", async (one) => await one.set(key, { kind: "removed" }));
        } else {
          if (step === "push with") await push(node, SOMETIMES, []);
          const absent = step === "push with" ? [NEVER.digest] : [NEVER.digest, SOMETIMES.digest];
          const value = linkValue({ mediaType, size: bytes.length }, absent);
          await node.transact("tester", async (one) => await one.set(key, value, bytes, true));
        }
        expect(await node.reader.linksBlob(REPO, NEVER.digest)).toBe(false);
      }
      for (const [source, target] of [
        [us, eu],
        [eu, us],
        [us, late],
      ] as const) {
        await sync(source, target);
        await fetchContents(source, target);
      }

      const link = await eu.reader.register(key);
      const isLinked = winnerOf(link)?.value.kind === "manifest";
      const hadChild = link.versions.some(({ value }) => value.kind === "manifest" && value.absent?.length === 1);
      for (const node of [eu, us, late]) {
        expect({
          isShown: (await node.reader.manifest(REPO, digest)) !== undefined,
          links: [await node.reader.linksBlob(REPO, NEVER.digest), await node.reader.linksBlob(REPO, SOMETIMES.digest)],
          // What a deleted index waits for is left to garbage collection.
          wanted: isLinked ? await node.wantedContents() : [],
        }).toEqual({ isShown: isLinked, links: [false, isLinked && hadChild], wanted: [] });
      }
    }),
    { numRuns: effort(50, 1_000) },
  );
});
