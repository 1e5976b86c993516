/** Types the README's commands into a shell, against the demo. */
import { execFile } from "node:child_process";
import { readFile, symlink } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { parse } from "yaml";

import { codeBlocks } from "../support/manual/markdown.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const ROOT = join(import.meta.dirname, "../..");
const README = await readFile(join(ROOT, "README.md"), "utf8");
const run = promisify(execFile);

function blocksOf(language: string): readonly string[] {
  return codeBlocks(README).flatMap((block) => (block.language === language ? block.text : []));
}

test("the README's policy is the example that ships", async () => {
  const example = await readFile(join(ROOT, "deploy/examples/policy.yaml"), "utf8");

  expect(parse(blocksOf("yaml").join("---\n"))).toEqual(parse(example));
});

test("the demo pushes no samples with EMPTY=1", async () => {
  const { stdout } = await run("make", ["--dry-run", "demo", "EMPTY=1"], { cwd: ROOT });

  expect(stdout).toMatch(/meridian lab up *$/m);
});

test("the README's commands work as written", async () => {
  const { path: cwd, remove } = await temporaryFolder();
  const env = { ...process.env, MERIDIAN_LAB_STATE: join(cwd, "lab.json") };
  for (const folder of ["nodes", "deploy"]) await symlink(join(ROOT, folder), join(cwd, folder));
  const demo = await run("make", ["demo", "DETACH=1"], { cwd: ROOT, env });
  onTestFinished(async () => {
    await run(join(ROOT, "nodes/cli/meridian"), ["lab", "down"], { env });
    await remove();
  });
  // The demo moves to other ports if the usual ones are taken.
  const { nodes }: { nodes: { registry: string }[] } = JSON.parse(await readFile(env.MERIDIAN_LAB_STATE, "utf8"));
  const script = blocksOf("sh")
    .filter((block) => /^meridian /m.test(block))
    .join("")
    .replaceAll(/127\.0\.0\.1:500(\d)/g, (_, number) => nodes[Number(number) - 1]?.registry ?? "");

  const { stdout } = await run("bash", ["-ec", script], { cwd, env });

  expect(demo.stdout.match(/^ +demo\/\w+:v1 .* (us|ap)( +[\d.]+m?s +(eu|us|ap)){2}$/gm)).toHaveLength(6);
  expect(demo.stdout).toMatch(/^ +demo\/\w+:v1 .* ap +[\d.]+m?s +(eu|us) /m);
  expect(demo.stdout).toMatch(/^ +demo\/\w+:v1 .* ap .*s +ap$/m);
  // A region that fetched an image for its first pull serves the second itself.
  expect(demo.stdout).toMatch(/ (us|ap) +[\d.]+m?s +(?!\1)\w+ +[\d.]+m?s +\1$/m);
  expect(stdout).toMatch(/current[^]*lost/);
  const pushed = /prod\/app\S*@(sha256:\w+)/.exec(stdout)?.[1] ?? "no push to prod";
  expect(await readFile(join(cwd, "release/index.json"), "utf8")).toContain(pushed);
});
