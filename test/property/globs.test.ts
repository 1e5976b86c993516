import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compileGlob, isWellFormedGlob, prefixesOf } from "../../shared/glob/glob.ts";
import { globProblem } from "../../shared/glob/syntax.ts";
import { matchesByManual, NAMES, releasedMatcher } from "../support/fixtures/glob-reference.ts";
import { effort } from "../support/runner/effort.ts";

const RUNS = { numRuns: effort(400, 20_000) };
const PARTS = ["a", "b", "a", "/", "/", "*", "*", "**", "/**", "**/", "?", ".", "-", "[ab]", "[^a]", "[a-b]", "[.-]"];
const ODD_PARTS = ["{", "}", ",", "[", "]", "!", "^", "..", "[!a]", "[.-b]", "{a}", "{a..b}", "./"];

function globsOf(parts: readonly string[]): fc.Arbitrary<string> {
  const sequence = (depth: number): fc.Arbitrary<string> => {
    const plain = fc.constantFrom(...parts);
    const braces = (): fc.Arbitrary<string> =>
      fc.array(sequence(depth - 1), { minLength: 2, maxLength: 2 }).map((choices) => `{${choices.join(",")}}`);
    const part = depth === 0 ? plain : fc.oneof(plain, plain, plain, braces());
    return fc.array(part, { maxLength: 2 + depth }).map((all) => all.join(""));
  };
  return fc.tuple(fc.constantFrom("", "", "", "!"), sequence(2)).map((both) => both.join(""));
}

const GLOBS = fc.oneof(globsOf(PARTS), globsOf([...PARTS, ...ODD_PARTS]));

test.each(["repository", "tag"] as const)("an accepted glob on a %s means what the manual says", async (kind) => {
  const accepted = GLOBS.filter((glob) => globProblem(glob, kind) === undefined);
  await fc.assert(
    fc.property(accepted, (glob) => {
      expect(NAMES[kind].filter(compileGlob(glob).matches)).toEqual(NAMES[kind].filter(matchesByManual(glob)));
    }),
    { ...RUNS, examples: kind === "tag" ? [["*.*"], ["{a.*,b}"]] : [["a*{,/**}"], ["{a,b}/**"], ["a/**/b"]] },
  );
});

test.each(["repository", "tag"] as const)(
  "a stored glob on a %s that is now refused keeps its meaning",
  async (kind) => {
    const stored = GLOBS.filter((glob) => isWellFormedGlob(glob, kind) && globProblem(glob, kind) !== undefined);
    await fc.assert(
      fc.property(stored, (glob) => {
        expect(NAMES[kind].filter(compileGlob(glob).matches)).toEqual(NAMES[kind].filter(releasedMatcher(glob)));
      }),
      RUNS,
    );
  },
);

test("a repository that one of some stored globs matches begins with exactly one of their prefixes", async () => {
  const stored = GLOBS.filter((glob) => isWellFormedGlob(glob, "repository"));
  await fc.assert(
    fc.property(fc.array(stored, { maxLength: 3 }), (patterns) => {
      const globs = patterns.map(compileGlob);
      const prefixes = prefixesOf(globs);
      const matched = NAMES.repository.filter((name) => globs.some(({ matches }) => matches(name)));

      expect(matched.filter((name) => prefixes.filter((one) => name.startsWith(one)).length !== 1)).toEqual([]);
    }),
    { ...RUNS, examples: [[["a/**"]], [["a/**/b"]], [["a/b", "a*"]], [["a{,/**}"]], [["!a"]], [["a/./b"]], [["a.*"]]] },
  );
});

test("a glob matches names of every length as V8 does", async () => {
  const wildcards = fc.array(fc.constantFrom(...PARTS, "{a,b/}", "{,a}"), { minLength: 2, maxLength: 6 });
  const stored = wildcards
    .map((parts) => parts.join(""))
    .filter((glob) => isWellFormedGlob(glob, "repository") && !glob.includes(".*") && glob.split("*").length <= 5);
  const runs = fc.array(fc.tuple(fc.constantFrom("a", "b", "a/", "a."), fc.nat(45)), { minLength: 4, maxLength: 4 });
  await fc.assert(
    fc.property(stored, runs, (glob, fillers) => {
      const texts = fillers.map(([text, count]) => text.repeat(count));
      const name = glob.replaceAll(/\[[^\]]*\]|\{[^}]*\}|\?/g, "a").replaceAll(/\*+/g, () => texts.pop() ?? "");
      const names = [name, `${name}a`, `a${name}`, name.slice(1)].filter((one) => one !== "");

      expect(names.filter(compileGlob(glob).matches)).toEqual(names.filter(releasedMatcher(glob)));
    }),
    RUNS,
  );
});
