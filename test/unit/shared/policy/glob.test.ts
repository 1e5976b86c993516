import { expect, test } from "vitest";
import { compileGlob } from "../../../../shared/glob/glob.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";

function mistakesOf(rule: object): readonly string[] {
  const read = readPolicy(JSON.stringify({ retention: [{ match: "app", ...rule }] }), []);
  return read.kind === "valid" ? [] : read.mistakes.map(({ message }) => message);
}

test.each([
  ["match", "prod**", 'write "prod*{,/**}" or "prod*"'],
  ["match", "team-*/**", 'write "team-*{,/**}" or "team-*/**/*"'],
  ["match", "{a/**,b/**}", 'write "{a,b}/**"'],
  ["match", "{**/a,b}", 'write "{{,**/}a,b}"'],
  ["match", "team-[!a]/**", 'write "team-[^a]/**"'],
  ["match", "!app,web", 'write "!{app,web}"'],
  ["match", "prod/.*", 'write "prod/*"'],
  ["match", "a//b", 'write "a/b"'],
  ["match", "{a/,b}", 'no repository can match "a/"'],
  ["match", "{a,!b}", "negates only a whole glob"],
  ["match", "a[.-9]b", "a class lists"],
  ["match", "a/**/{*,b}", "only a star"],
  ["match", "{a/**/,b}*", "only a star"],
  ["match", "!**", "matches nothing"],
  ["match", `${"{,}".repeat(40)}x`, "more than 256 alternatives"],
  ["tags", "v[9-0]", "ascending ranges"],
  ["tags", "v{1..3}", 'write "v[1-3]"'],
  ["keepTags", "v*,release-*", 'write "{v*,release-*}"'],
  ["keepTags", "^v.*", 'write "v*"'],
  ["keepTags", ".*", 'write "*"'],
  ["keepTags", "{v1.0}", 'write "v1.0"'],
])("%s: %s is refused", (key, glob, advice) => {
  expect(mistakesOf({ [key]: glob })).toEqual([expect.stringContaining(advice)]);
});

test("the usual globs are accepted", () => {
  const repositories = ["**", "*", "a/*", "**/cache", "a/**/{b,c}", "{a,b}/**", "{a,a/**}", "!a/**", "*/a/**", "a-?/*"];
  const keepTags = ["*", "**", "v[0-9]*", "{v1.*,v2.*}", "!latest", "*-{rc,RC}*", "v1{,-slim}", "sha256-*.sig"];

  expect(repositories.flatMap((match) => mistakesOf({ match, keepTags }))).toEqual([]);
});

// Backtracking would not finish any of these.
test.each(["{,}".repeat(80), "*a".repeat(120), "{a,?}".repeat(50), "{*,**}".repeat(40)])(
  "%s is matched in bounded time",
  (start) => {
    const name = "a".repeat(255);

    expect([`${start}x`, `!${start}x`, `${start}*`].map((glob) => compileGlob(glob).matches(name))).toEqual([
      false,
      true,
      true,
    ]);
  },
);
