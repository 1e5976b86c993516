/** The npm package outside the checkout. Only a soak installs it here; `e2e/npm-install.test.ts` always does. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { glob, mkdir, readdir, readFile, realpath, rename, stat, symlink, utimes, writeFile } from "node:fs/promises";
import { delimiter, dirname, join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { NODE_VERSION, VERSION } from "../../../shared/version.ts";
import { expectConsoleAt } from "../../support/deploy/console-check.ts";
import { expectInitAndPull } from "../../support/deploy/init-and-pull.ts";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { noise } from "../../support/fixtures/oci-fixtures.ts";
import { IS_SOAK } from "../../support/runner/effort.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const read = async (file: string): Promise<string> => await readFile(join(PROJECT, file), "utf8");
const PATH = process.env["PATH"] ?? "";

const { path: root, remove } = await temporaryFolder();
afterAll(remove);
const packed = join(root, `meridian-${VERSION}.tgz`);
await run("npm", ["pack", "--offline", "--pack-destination", root, "--cache", join(root, "npm")]);

/** Returns a way to run programs as a user with an empty cache. */
function userWith(name: string, variables: NodeJS.ProcessEnv) {
  const env = {
    XDG_CACHE_HOME: join(root, name),
    MERIDIAN_LAB_STATE: join(root, `${name}.json`),
    npm_config_cache: join(root, "npm"),
    ...variables,
  };
  return async (program: string, ...words: readonly string[]) => await run(program, words, { cwd: root, env });
}

/** Returns what `lab up` wrote to standard error. */
async function expectLabAndConsole(
  user: ReturnType<typeof userWith>,
  launcher: string,
  regions: string,
): Promise<string> {
  const up = await user(launcher, "lab", "up", "--detach", "--port-base=0", "--format=json", `--regions=${regions}`);
  try {
    await expectConsoleAt(/"registry": ?"([^"]+)"/.exec(up.stdout)?.[1] ?? "");
  } finally {
    await user(launcher, "lab", "down");
  }
  return up.stderr;
}

test("a clone runs init and serves a pull", async () => {
  await expectInitAndPull(join(root, "clone"), join(PROJECT, "nodes/cli/meridian"));
});

test("the package has no script that would break a global installation from git", async () => {
  expect(await read("package.json")).not.toMatch(/"(?:prepare|prepack|build|(?:pre|post)?install)":/);
});

test("an installation from git fetches each development package that the console imports", async () => {
  const { devDependencies }: { devDependencies: object } = JSON.parse(await read("package.json"));
  const sources = (await Array.fromAsync(glob("nodes/console/**/*.{ts,svelte}", { cwd: PROJECT }), read)).join("");
  const imported = Object.keys(devDependencies).filter((name) =>
    new RegExp(`(from|import) "${name}["/]`).test(sources),
  );
  const fetched = /package\.json" (vite .*)\)/.exec(await read("nodes/cli/first-run.sh"))?.[1]?.split(" ");

  expect(fetched?.toSorted()).toEqual(imported.toSorted());
});

test("the container image and the lab give Node the same options as the launcher", async () => {
  const optionsIn = async (file: string, command: RegExp): Promise<readonly string[] | undefined> =>
    command.exec(await read(file))?.[0].match(/--[\w=-]+/g) ?? undefined;

  const { launcher, ownNode } = await unpackWithNode("options");
  await writeFile(ownNode, nodeScript(NODE_VERSION, 'echo "$@"'), { mode: 0o755 });

  const launched = (await run(launcher, ["serve"])).stdout.match(/--[\w=-]+(?= )/g);

  expect(launched).toContain("--max-semi-space-size=8");
  expect(await optionsIn("deploy/Dockerfile", /^ENTRYPOINT .*/m)).toEqual(launched);
  expect(await optionsIn("cluster-sim/lab/node-process.ts", /^const NODE_OPTIONS [^;]*/m)).toEqual(launched);
});

/** Unpacks the package below a folder `node_modules`, as npm does, with the named libraries or all of them. */
async function unpack(name: string, libraries: readonly string[] = ["."]) {
  const folder = join(root, name, "node_modules/meridian");
  await mkdir(folder, { recursive: true });
  await run("tar", ["-xzf", packed, "-C", folder, "--strip-components=1"]);
  for (const library of libraries) {
    const link = join(folder, "node_modules", library);
    await mkdir(dirname(link), { recursive: true });
    await symlink(join(PROJECT, "node_modules", library), link);
  }
  return { folder, launcher: join(folder, "nodes/cli/meridian") };
}

async function unpackWithNode(name: string) {
  const { folder, launcher } = await unpack(name);
  const ownNode = join(folder, ".node/bin/node");
  await mkdir(dirname(ownNode), { recursive: true });
  return { launcher, ownNode };
}

/** A stand-in for Node that reports `version`, and otherwise runs `command`. */
function nodeScript(version: string, command: string): string {
  return `#!/bin/sh\nif [ "$1" = --version ]; then echo v${version}; else ${command}; fi\n`;
}

/** Runs a node through a push and a pull that need each of its worker threads. */
async function expectToServe({ folder, launcher }: Awaited<ReturnType<typeof unpack>>): Promise<void> {
  const [any, password, bytes] = ["127.0.0.1:0", "a long password", noise(8 * 2 ** 20, "layer")];
  const config = { listen: { registry: any, peer: any, ops: any }, auth: { adminPasswordFile: "password" } };
  await writeFile(join(folder, "password"), password, { mode: 0o600 });
  await writeFile(join(folder, "node.yaml"), JSON.stringify(config));
  const env = { PATH, XDG_CACHE_HOME: join(root, "cache") };
  using node = spawn(launcher, ["serve", "--config=node.yaml"], { cwd: folder, env });
  const closed = once(node, "close");
  let log = "";
  node.stderr.on("data", (chunk) => (log += String(chunk)));
  await expect.poll(() => log).toMatch(/the node is ready.*\n/);
  // A new node listens before it has stored its first account, and answers 503 until then.
  const readyz = `http://${/"ops":"([\d.:]+)"/.exec(log)?.[1]}/readyz`;
  await expect.poll(async () => (await fetch(readyz)).status).toBe(200);
  const blobs = `http://${/"registry":"([\d.:]+)"/.exec(log)?.[1]}/v2/app/blobs`;
  const headers = { authorization: `Basic ${btoa(`admin:${password}`)}` };

  const pushed = await fetch(`${blobs}/uploads/?digest=${digestOf(bytes)}`, { method: "POST", headers, body: bytes });
  const pulled = await (await fetch(`${blobs}/${digestOf(bytes)}`, { headers })).bytes();
  node.kill("SIGTERM");

  expect([pushed.status, digestOf(pulled)]).toEqual([201, digestOf(bytes)]);
  expect(await closed).toEqual([0, null]);
  expect(log).not.toMatch(/"level":"(?:warn|error|fatal)"/);
}

describe("the packed file, where npm installs it,", async () => {
  // The sources could not start with so few libraries.
  const bundled = await unpack("bundle only", ["level", "classic-level"]);

  test("runs from its bundle, including its worker threads", async () => {
    expect(await run(bundled.launcher, ["version"])).toEqual({ stdout: `${VERSION}\n`, stderr: "" });
    await expectToServe(bundled);
  });

  test("runs init and serves a pull", async () => {
    await expectInitAndPull(join(root, "packed"), bundled.launcher);
  });

  test("runs the lab and its console", async () => {
    const offline = userWith("lab", { npm_config_offline: "true" });

    expect(await expectLabAndConsole(offline, bundled.launcher, "eu")).toBe("");
  });

  test("names the sources and their lines in a stack trace", async () => {
    const fault = join(root, "fault.cjs");
    await writeFile(fault, 'process.stdout.write = () => { throw new Error("no output"); };');
    const line = (await read("nodes/main.ts")).split("\n").findIndex((text) => text.includes("stream.write(data)")) + 1;

    const failing = run(bundled.launcher, ["version"], { env: { MERIDIAN_DEBUG: "1", NODE_OPTIONS: `-r "${fault}"` } });

    await expect(failing).rejects.toThrow(`meridian/nodes/main.ts:${line}:`);
  });

  test.for(["digest", "push", "pull", "copy"])("loads no schemas for %s", async (command) => {
    const tracer = join(root, "tracer.cjs");
    const trace = "(url, context, next) => { console.error(url); return next(url, context); }";
    await writeFile(tracer, `require("node:module").registerHooks({ load: ${trace} });`);

    const { stderr } = await run(bundled.launcher, [command, "--help"], { env: { NODE_OPTIONS: `-r "${tracer}"` } });

    expect(stderr).toContain(`main.${command}.js`);
    expect(stderr).not.toContain("main.management");
  });

  test("carries the licences of the bundled libraries", async () => {
    const licenses = await readFile(join(bundled.folder, "nodes/dist/LICENSES.txt"), "utf8");

    expect(licenses).toContain(await read("node_modules/fastify/LICENSE"));
  });

  test("keeps its bundle, which running nodes still load from, when a build fails", async () => {
    const { folder } = await unpack("broken");
    const checkout = join(root, "broken/checkout");
    await rename(folder, checkout);
    const before = await readdir(join(checkout, "nodes/dist"));
    await writeFile(join(checkout, "shared/version.ts"), "export const = ;");

    await expect(run(process.execPath, ["nodes/bundle/build.ts"], { cwd: checkout })).rejects.toThrow("version.ts");

    expect(await readdir(join(checkout, "nodes/dist"))).toEqual(before);
  });

  test("runs the sources after an edit, even one that keeps the file's size and time", async () => {
    const edited = await unpack("edited");
    const [file, version] = [join(edited.folder, "shared/version.ts"), VERSION.replaceAll(/\d/g, "9")];
    const { atime, mtime } = await stat(file);
    await writeFile(file, (await read("shared/version.ts")).replace(VERSION, version));
    await utimes(file, atime, mtime);

    expect(await run(edited.launcher, ["version"])).toEqual({ stdout: `${version}\n`, stderr: "" });
    await expectToServe(edited);
  });

  test.for([
    { words: ["digest", "--help"], file: "nodes/cli/remote/short-digest.ts", isStale: true },
    { words: ["help", "digest"], file: "nodes/cli/commands/images/digest.ts", isStale: true },
    { words: ["--version"], file: "nodes/cli/commands/node/version.ts", isStale: true },
    { words: ["serve", "--help"], file: "nodes/platform/staging/write-thread.ts", isStale: true },
    { words: ["digest", "--help"], file: "nodes/cli/commands/images/push.ts", isStale: false },
  ])("for $words, an edit of $file makes the bundle stale: $isStale", async ({ words, file, isStale }) => {
    const path = join(bundled.folder, file);
    await writeFile(path, `${await read(file)}\n`);

    const outcome = await run(bundled.launcher, words).then(() => "bundle", String);
    await writeFile(path, await read(file));

    expect(outcome).toMatch(isStale ? /Cannot find package/ : /^bundle$/);
  });
});

test("a Node inside the package wins over the one on PATH, unless it is too old", async () => {
  const { launcher, ownNode } = await unpackWithNode("own node");
  const outputWith = async (version: string): Promise<string> => {
    await writeFile(ownNode, nodeScript(version, "echo own"), { mode: 0o755 });
    return (await run(launcher, ["version"])).stdout;
  };

  for (const version of [NODE_VERSION, "26.100.0", "27.0.0-rc.1"]) expect(await outputWith(version)).toBe("own\n");
  for (const version of ["26.15.0", "26.9.9", "25.99.0", "none"]) {
    expect(await outputWith(version)).toBe(`${VERSION}\n`);
  }
});

describe("a Node that the launcher has accepted", async () => {
  const { launcher, ownNode } = await unpackWithNode("accepted node");
  const [asked, versionFile] = [join(root, "asked"), join(root, "version")];
  /** Starts Meridian once on a Node that names `binary` as its executable, then makes that Node too old. */
  const acceptThenAge = async (name: string, binary: string) => {
    const user = userWith(name, {});
    const answer = `if [ "$1" = -p ]; then echo "${binary}"; else echo own; fi`;
    await writeFile(ownNode, nodeScript(`$(tee -a "${asked}" <"${versionFile}")`, answer), { mode: 0o755 });
    await Promise.all([writeFile(asked, ""), writeFile(versionFile, `${NODE_VERSION}\n`)]);
    expect((await user(launcher, "version")).stdout).toBe("own\n");
    await writeFile(versionFile, "26.15.0\n");
    return async () => (await user(launcher, "version")).stdout;
  };

  test("is not asked for its version again", async () => {
    const start = await acceptThenAge("remembering", ownNode);

    expect([await start(), await readFile(asked, "utf8")]).toEqual(["own\n", `${NODE_VERSION}\n`]);
  });

  test("is asked again once an older file has replaced it", async () => {
    const start = await acceptThenAge("downgrading", ownNode);
    await utimes(ownNode, 1, 1);

    expect(await start()).toBe(`${VERSION}\n`);
  });

  test("is asked every time if it is a version manager's shim", async () => {
    const start = await acceptThenAge("shim", process.execPath);

    expect(await start()).toBe(`${VERSION}\n`);
  });
});

test("on a Node that is too old, the launcher says what to install, and downloads nothing", async () => {
  const { folder, launcher } = await unpack("old node");
  const programs = join(root, "old node/bin");
  await mkdir(programs);
  await writeFile(join(programs, "node"), nodeScript("26.15.0", `exec "${process.execPath}" "$@"`), { mode: 0o755 });
  await writeFile(join(programs, "npm"), `#!/bin/sh\ntouch "${programs}/npm-has-run"\n`, { mode: 0o755 });
  const user = userWith("refusing", { PATH: programs + delimiter + PATH });
  const refusal = (advice: string) => ({
    code: 1,
    stdout: "",
    stderr: `meridian: needs Node ${NODE_VERSION} or later; found v26.15.0 on PATH\ntry: ${advice}\n`,
  });

  await expect(user(launcher, "version")).rejects.toMatchObject(
    refusal("install it from https://nodejs.org, or use Meridian's .deb or tarball, which include it"),
  );
  await writeFile(join(folder, "Makefile"), "");
  await expect(user(launcher, "version")).rejects.toMatchObject(refusal(`make -C '${await realpath(folder)}' setup`));

  expect((await readdir(programs)).toSorted()).toEqual(["node", "npm"]);
  expect(await readdir(root)).not.toContain("refusing");
});

test("the launcher says why a Node does not start, and advises make only where npm can bring a Node", async () => {
  const { folder, launcher } = await unpack("broken node");
  const programs = join(root, "broken node/bin");
  await mkdir(programs);
  await writeFile(join(folder, "Makefile"), "");
  const user = userWith("broken", { PATH: programs });
  await expect(user(launcher, "version")).rejects.toMatchObject({
    stderr: expect.stringContaining("found none on PATH\ntry: install it from https://nodejs.org"),
  });

  await writeFile(join(programs, "node"), "#!/bin/sh\necho 'no libatomic.so.1' >&2; exit 127\n", { mode: 0o755 });

  await expect(user(launcher, "version")).rejects.toMatchObject({
    code: 1,
    stderr: `meridian: ${programs}/node does not start: no libatomic.so.1\n`,
  });
});

if (IS_SOAK) {
  test.for([
    { name: "the packed file", source: packed, buildsConsole: false },
    { name: "a git URL", source: `git+file://${PROJECT}`, buildsConsole: true },
  ])(
    "installed from $name, it runs the lab, its console and init",
    { timeout: 900_000 },
    async ({ name, source, buildsConsole }) => {
      const user = userWith(name, {});
      const launcher = join(root, name, "global/bin/meridian");

      await user("npm", "install", "--global", "--allow-git=root", "--prefix", join(root, name, "global"), source);
      const notes = await expectLabAndConsole(user, launcher, "eu,us,ap");

      expect(notes.includes("building the web console")).toBe(buildsConsole);
      expect(await user(launcher, "version")).toEqual({ stdout: `${VERSION}\n`, stderr: "" });
      await expectInitAndPull(join(root, name), launcher);
    },
  );
}
