import { expect, test } from "vitest";
import { Permissions } from "../../../../shared/auth/permissions.ts";
import { compileGlob } from "../../../../shared/glob/glob.ts";

const GLOBS = ["a", "a/**", "a/x", "a*/**", "a.b/*", "*/x", "{a,b}/y", "!a/**", "./a/x", "**"];
const REPOS = ["a", "a/x", "a/y", "ab/x", "a.b/y", "b/y", "c"];

test("the first grant that matches gives the right, the account's own before its group's", () => {
  for (const [own, shared] of GLOBS.flatMap((left) => GLOBS.map((right) => [left, right] as const))) {
    const grants = [
      { who: "ann", right: "pull", match: own },
      { who: "group:Team A", right: "pull", match: shared },
    ] as const;
    const rights = new Permissions(grants, [], new Map([["ann", ["Team A"]]]));

    expect(REPOS.map((repo) => rights.find("ann", "pull", repo))).toEqual(
      REPOS.map((repo) => grants.find(({ match }) => compileGlob(match).matches(repo))),
    );
  }
});
