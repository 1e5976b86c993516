/** make must run the Node that it has brought, whichever make and npm the machine has. */
import { copyFile, cp, mkdir, readdir, realpath, writeFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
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
  const manifest = { engines: { node: `>=${process.versions.node}` }, dependencies: { library: "file:library" } };
  await writeFile(join(cwd, "package.json"), JSON.stringify(manifest));
  await mkdir(join(cwd, "library"));
  await writeFile(join(cwd, "library/package.json"), '{"name":"library","version":"1.0.0"}');
  const offline = { npm_config_offline: "true", npm_config_cache: join(path, "cache") };
  const npm = (await run("npm", ["exec", "--call", 'echo "$npm_execpath"'], { cwd, env: offline })).stdout.trim();
  await run(process.execPath, [npm, "install", "--package-lock-only"], { cwd, env: offline });
  await writeFile(join(path, "old.cjs"), 'Object.defineProperty(process, "version", { value: "v26.0.0" });');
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

describe("in a checkout that has its packages, make setup", () => {
  const nodeOf = (version: string) => `#!/bin/sh\necho v${version}\n`;
  const OFFLINE_NPM = "#!/bin/sh\necho npm error code EAI_AGAIN >&2; exit 1\n";
  /** An npm that installs `program` as Node. Its third argument is the prefix. */
  const npmWith = (program: string) => `#!/bin/sh
    bin=$3/node_modules/node/bin; mkdir -p $bin; printf %s '${program}' > $bin/node; chmod +x $bin/node\n`;

  async function checkoutWith({ onPath, own, npm }: { onPath: string; own?: string | undefined; npm: string }) {
    const { path: cwd, remove } = await temporaryFolder();
    onTestFinished(remove);
    for (const file of ["Makefile", ".npmrc", "package.json", "package-lock.json", "nodes/cli/meridian"]) {
      await cp(join(PROJECT, file), join(cwd, file));
    }
    await run("sh", ["-c", "mkdir .cache bin node_modules; touch node_modules/.installed"], { cwd });
    await writeFile(join(cwd, "bin/node"), nodeOf(onPath), { mode: 0o755 });
    await writeFile(join(cwd, "bin/npm"), npm, { mode: 0o755 });
    if (own !== undefined) {
      await mkdir(join(cwd, ".node/bin"), { recursive: true });
      await writeFile(join(cwd, ".node/bin/node"), nodeOf(own), { mode: 0o755 });
    }
    const env = { MAKEFLAGS: "", PATH: `${join(cwd, "bin")}${delimiter}${process.env["PATH"]}` };
    return {
      setUp: async (...words: readonly string[]) => await run("make", ["setup", ...words], { cwd, env }),
      ownNode: async () => (await run(join(cwd, ".node/bin/node"), [])).stdout,
      files: async () => (await readdir(cwd, { recursive: true })).toSorted(),
    };
  }

  test.for([
    { name: "without network goes on with a later Node from PATH", onPath: "26.100.0", npm: OFFLINE_NPM },
    { name: "without network keeps a later .node/", onPath: "20.20.2", own: "26.100.0", npm: OFFLINE_NPM },
    { name: "discards a Node that does not run", onPath: "20.20.2", own: "26.100.0", npm: npmWith("exit 127") },
  ])("$name, and warns", async (machine) => {
    const { setUp, files } = await checkoutWith(machine);
    const before = await files();

    const { stderr } = await setUp();

    expect(stderr).toContain(`warning: could not install Node ${NODE_VERSION}; going on with v26.100.0`);
    expect(await files()).toEqual(before);
  });

  test.for([
    { name: "the only Node is too old", onPath: "26.15.0", words: [], version: NODE_VERSION },
    { name: "another version was asked for", onPath: "26.100.0", words: ["NODE_VERSION=27.0.0"], version: "27.0.0" },
  ])("fails without network if $name, and leaves nothing", async ({ onPath, words, version }) => {
    const { setUp, files } = await checkoutWith({ onPath, npm: OFFLINE_NPM });
    const before = await files();

    await expect(setUp(...words)).rejects.toThrow(`make: could not install Node ${version}`);

    expect(await files()).toEqual(before);
  });

  test.for([undefined, "26.10.0"])("brings the pinned Node once (the earlier one: %s)", async (own) => {
    const { setUp, ownNode } = await checkoutWith({ onPath: "20.20.2", own, npm: npmWith(nodeOf(NODE_VERSION)) });

    await setUp();

    expect(await ownNode()).toBe(`v${NODE_VERSION}\n`);
    expect((await setUp()).stdout).not.toContain("bringing");
  });
});
