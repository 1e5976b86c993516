/** make must run the Node that it has brought, whichever make and npm the machine has. */
import { copyFile, cp, mkdir, realpath, writeFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { NODE_VERSION } from "../shared/version.ts";
import { PROJECT, run } from "./support/deploy/programs.ts";
import { temporaryFolder } from "./support/temporary-folder.ts";
import { readText } from "./support/tidy/source-file.ts";

test("no recipe begins with node, which the make of macOS looks up without the exported PATH", () => {
  const makefile = readText("Makefile");
  const node = /^NODE := (.*)$/m.exec(makefile)?.[1] ?? "";
  const programs = makefile.replaceAll("$(NODE)", node).match(/(?<=^\t[@+\- ]*)(?:env )?node(?= )/gm);

  expect(new Set(programs)).toEqual(new Set(["env node"]));
});

test("make setup works with an npm that is tied to an older Node, as under asdf", async () => {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const cwd = join(await realpath(path), "a clone");
  await mkdir(cwd);
  for (const file of ["Makefile", ".npmrc"]) await copyFile(join(PROJECT, file), join(cwd, file));
  const manifest = { engines: { node: ">=26" }, dependencies: { library: "file:library" } };
  await writeFile(join(cwd, "package.json"), JSON.stringify(manifest));
  await mkdir(join(cwd, "library"));
  await writeFile(join(cwd, "library/package.json"), '{"name":"library","version":"1.0.0"}');
  const offline = { npm_config_offline: "true", npm_config_cache: join(path, "cache") };
  const npm = (await run("npm", ["exec", "--call", 'echo "$npm_execpath"'], { cwd, env: offline })).stdout.trim();
  await run(process.execPath, [npm, "install", "--package-lock-only"], { cwd, env: offline });
  await writeFile(join(path, "old.cjs"), 'Object.defineProperty(process, "version", { value: "v22.20.0" });');
  const shim = `#!/bin/sh\nexec "${process.execPath}" --require "${path}/old.cjs" "${npm}" "$@"\n`;
  await writeFile(join(path, "npm"), shim, { mode: 0o755 });
  const env = { ...offline, MAKEFLAGS: "", PATH: `${path}${delimiter}${process.env["PATH"]}` };

  await expect(run("npm", ["ci"], { cwd, env })).rejects.toThrow("EBADENGINE");
  const { stdout } = await run("make", ["setup", `NODE_VERSION=${process.versions.node}`], { cwd, env });
  expect(stdout).toContain("added 1 package");
});

test.for([
  { onPath: "20.20.2", hasOwn: false, brings: true },
  { onPath: "26.10.0", hasOwn: false, brings: true },
  { onPath: "99.0.0", hasOwn: false, brings: true },
  { onPath: NODE_VERSION, hasOwn: false, brings: false },
  { onPath: NODE_VERSION, hasOwn: true, brings: true },
])("with Node $onPath on PATH (a stale .node/: $hasOwn), make brings the pinned one: $brings", async (machine) => {
  const { path: cwd, remove } = await temporaryFolder();
  onTestFinished(remove);
  for (const file of ["Makefile", ".npmrc", "package.json", "package-lock.json", "nodes/cli/meridian"]) {
    await cp(join(PROJECT, file), join(cwd, file));
  }
  if (machine.hasOwn) await mkdir(join(cwd, ".node"));
  await writeFile(join(cwd, "node"), `#!/bin/sh\necho v${machine.onPath}\n`, { mode: 0o755 });
  const env = { MAKEFLAGS: "", PATH: `${cwd}${delimiter}${process.env["PATH"]}` };

  const { stdout } = await run("make", ["--dry-run", "setup"], { cwd, env });

  expect(stdout.includes(`node@${NODE_VERSION} `)).toBe(machine.brings);
});
