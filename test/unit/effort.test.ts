import { execFileSync } from "node:child_process";
import { expect, onTestFinished, test } from "vitest";
import { evenlySpaced } from "../support/runner/effort.ts";
import { sampleNumber } from "../support/runner/sample-number.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

test.for([
  [82, 2],
  [43, 2],
  [76, 8],
  [3, 5],
] as const)("samples of %i cases have the size %i or hold all, and together reach every case", ([length, count]) => {
  const cases = Array.from({ length }, (_, index) => index);

  const samples = cases.map((offset) => evenlySpaced(cases, count, offset));

  expect(new Set(samples.map((one) => one.length))).toEqual(new Set([Math.min(count, length)]));
  expect(new Set(samples.flat())).toEqual(new Set(cases));
});

test("the sample follows the commit, unless a number is given", async () => {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const settings = ["user.name=test", "user.email=test@example.com", "commit.gpgsign=false"];
  const git = (...words: string[]) =>
    execFileSync("git", [...settings.flatMap((one) => ["-c", one]), ...words], { cwd: path, stdio: "pipe" });
  git("init");
  const before = sampleNumber(undefined, path);
  git("commit", "--allow-empty", "--no-verify", "--message=first");

  expect(before).toBe(0);
  expect(sampleNumber("", path).toString(16).padStart(6, "0")).toBe(git("rev-parse", "HEAD").toString().slice(0, 6));
  expect(sampleNumber("17", path)).toBe(17);
  expect(() => sampleNumber("abc", path)).toThrow("SAMPLE: `abc` is not a number");
});
