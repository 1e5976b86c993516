/**
 * Checks the architecture: layers (tiers), where packages may be imported (doors), import cycles, determinism and
 * suppressions. Each rule must first report a known breach, so that a rule that has stopped working can't pass
 * unnoticed.
 */
import { matchesGlob } from "node:path";
import { describe, expect, test } from "vitest";
import {
  breachesOfDeterminism,
  breachesOfHonesty,
  breachesOfNaming,
  breachesOfPortsAreTypes,
  breachesOfReadmes,
  breachesOfSecrecy,
  breachesOfSkips,
  breachesOfTopLevel,
} from "./support/tidy/conventions.ts";
import { circlesAmong, circlesAmongFolders } from "./support/tidy/cycles.ts";
import { breachesOfManifest } from "./support/tidy/manifest.ts";
import { breachesOfPeerCalls } from "./support/tidy/peer-calls.ts";
import { breachesOfPeerVersions } from "./support/tidy/peer-versions.ts";
import { breachesOfRoutes } from "./support/tidy/routes.ts";
import { scanSource } from "./support/tidy/scan-source.ts";
import type { SourceFile } from "./support/tidy/source-file.ts";
import { listFiles, readSources, readText, sourceFile } from "./support/tidy/source-file.ts";
import { breachesOfImports, importedFile, MODULES } from "./support/tidy/tiers.ts";

const files = listFiles();
const sources = readSources(files);

/** Minimum number of sources: with fewer, the tests below would check next to nothing. */
const SOURCES_MIN = 60;

function fixture(texts: Readonly<Record<string, string>>): readonly SourceFile[] {
  return Object.entries(texts).map(([path, text]) => sourceFile(path, text));
}

describe("the input of the rules below", () => {
  test("is the whole source, in every folder", () => {
    const seen = MODULES.filter(({ holds }) =>
      holds.some((held) => sources.some((source) => source.path.startsWith(held))),
    ).map(({ name }) => name);

    expect(sources.length).toBeGreaterThan(SOURCES_MIN);
    expect(seen).toEqual(MODULES.map(({ name }) => name));
  });

  test("is code, separated from comments and literals", () => {
    const text = [
      'const url = "http://host/*"; // Date.now()',
      "const ratio = bytes / total / 2; /* import 'x' */",
      'const quoted = /[/"]\'/.test(a) ? `a ${b ? `inner ${c}` : "}"} Date.now()` : {};',
      "done();",
    ].join("\n");

    const { code, comments, imports } = scanSource(text);

    expect(code.length).toBe(text.length);
    expect(code.split("\n").map((line) => line.replaceAll(/\s+/g, " ").trimEnd())).toEqual([
      'const url = " ";',
      "const ratio = bytes / total / 2;",
      'const quoted = / /.test(a) ? ` {b ? ` {c}` : " "} ` : {};',
      "done();",
    ]);
    expect(comments).toEqual([
      { line: 1, text: "// Date.now()" },
      { line: 2, text: "/* import 'x' */" },
    ]);
    expect(imports).toEqual([]);
  });

  test("is never a file that cannot be parsed", () => {
    expect(() => sourceFile("shared/a.ts", 'import { b from "./b.ts";')).toThrow("shared/a.ts: ");
  });

  test("includes every form of import", () => {
    const text = [
      'import { a, type B } from "./a.ts";',
      'import type { C } from "./c.ts";',
      "import {",
      "  d,",
      "} from './d.ts';",
      'export { e } from "./e.ts";',
      'export type { F } from "./f.ts";',
      'export * from "./g.ts";',
      'import "./h.ts";',
      'const i = await import("./i.ts");',
      "const j = await import(name);",
      'import * as k from "node:crypto";',
      "export const from = (x: string): string => x;",
      'export type L = import("./l.ts").L;',
    ].join("\n");

    expect(scanSource(text).imports).toEqual([
      { line: 1, specifier: "./a.ts", isType: false },
      { line: 2, specifier: "./c.ts", isType: true },
      { line: 3, specifier: "./d.ts", isType: false },
      { line: 6, specifier: "./e.ts", isType: false },
      { line: 7, specifier: "./f.ts", isType: true },
      { line: 8, specifier: "./g.ts", isType: false },
      { line: 9, specifier: "./h.ts", isType: false },
      { line: 10, specifier: "./i.ts", isType: false },
      { line: 11, specifier: undefined, isType: false },
      { line: 12, specifier: "node:crypto", isType: false },
      { line: 14, specifier: "./l.ts", isType: false },
    ]);
  });
});

describe("the layers of the architecture", () => {
  test.each([
    [
      "nodes/storage/a.ts",
      'import { b } from "../registry/b.ts";',
      "tier 2 (nodes/storage) must not import tier 4 (nodes/registry)",
    ],
    ["nodes/http/a.ts", 'import { b } from "../rpc/b.ts";', "tier 6 (nodes/http) must not import tier 6 (nodes/rpc)"],
    [
      "nodes/http/a.ts",
      'export type { B } from "../cli/b.ts";',
      "tier 6 (nodes/http) must not import tier 7 (nodes/cli)",
    ],
    [
      "nodes/protocol/a.ts",
      'import type { B } from "../ports/b.ts";',
      "tier 1 (nodes/protocol) must not import tier 1 (nodes/ports)",
    ],
    ["nodes/ports/a.ts", 'import { b } from "../../shared/b.ts";', "nodes/ports may import only types from shared"],
    [
      "nodes/console/a.ts",
      'import { b } from "../../shared/units.ts";',
      "nodes/console may import only types from shared",
    ],
    ["nodes/http/a.ts", 'import { B } from "../../proto/gen/b.ts";', "nodes/http must not import proto/gen"],
    ["cluster-sim/a.ts", 'import { b } from "../nodes/storage/b.ts";', "cluster-sim must not import nodes/storage"],
    [
      "cluster-sim/a.ts",
      'import { b } from "../nodes/ports/b.ts";',
      "cluster-sim may import only types from nodes/ports",
    ],
    ["nodes/cli/a.ts", 'import { b } from "../../test/support/b.ts";', "nodes/cli must not import test"],
    ["nodes/cluster/a.ts", "await import(name);", "imports a module by a computed name"],
    ["nodes/cluster/a.ts", 'import { b } from "../other/b.ts";', "imports nodes/other/b.ts, which is in no tier"],
    ["nodes/other/a.ts", "", "is in no tier"],
    ["nodes/registry/a.ts", 'import { fastify } from "fastify";', "package fastify is allowed only in nodes/http/"],
    [
      "nodes/protocol/ring.ts",
      'import ring from "hashring";',
      "package hashring is allowed only in nodes/protocol/placement.ts",
    ],
    [
      "nodes/cluster/a.ts",
      'import { credentials } from "@grpc/grpc-js";',
      "package @grpc/grpc-js is allowed only in nodes/rpc/, proto/gen/",
    ],
    ["nodes/http/a.ts", 'import chalk from "chalk/x";', "package chalk is allowed nowhere"],
    ["nodes/http/a.ts", 'import fs from "fs";', "package fs is allowed nowhere"],
    ["nodes/storage/a.ts", 'import fs from "node:fs";', "below tier 6 nothing may import node:fs"],
    [
      "nodes/cluster/a.ts",
      'import { setTimeout } from "node:timers/promises";',
      "below tier 6 nothing may import node:timers/promises",
    ],
    ["shared/a.ts", 'import { Buffer } from "node:buffer";', "shared must not import node:buffer"],
    ["nodes/cluster/a.ts", 'import "../storage/schema/keys.ts";', "only nodes/storage may know the keys of rows"],
  ])("are enforced: %s with %s", (path, text, why) => {
    expect(breachesOfImports(fixture({ [path]: text }))).toEqual([`${path}:1: ${why}`]);
  });

  test("allow the imports that the architecture permits", () => {
    const allowed = fixture({
      "shared/a.ts": 'import { createHash } from "node:crypto"; import "./b.ts";',
      "nodes/storage/a.ts": 'import { b } from "../../shared/b.ts"; import type { Kv } from "../ports/kv.ts";',
      "nodes/rpc/a.ts": 'import type { B } from "../../proto/gen/b.ts"; import net from "node:net";',
      "nodes/main.ts": 'import { serve } from "./cli/serve.ts"; import { createNode } from "./node.ts";',
      "nodes/cli/a.ts": 'import { startLab } from "../../cluster-sim/lab/start.ts";',
      "cluster-sim/a.ts":
        'import { createNode } from "../nodes/node.ts"; import type { Kv } from "../nodes/ports/kv.ts";',
      "test/unit/a.test.ts": 'import { test } from "vitest"; import { b } from "../../nodes/http/b.ts";',
    });

    expect(breachesOfImports(allowed)).toEqual([]);
  });

  test("are respected by every import", () => {
    expect(breachesOfImports(sources)).toEqual([]);
  });

  test("are complemented by a check for import cycles within a folder", () => {
    const circle = fixture({
      "shared/a.ts": 'import { b } from "./b.ts";',
      "shared/b.ts": 'import type { C } from "./c.ts";',
      "shared/c.ts": 'export { a } from "./a.ts";',
    });

    expect(circlesAmong(circle)).toEqual(["shared/a.ts → shared/b.ts → shared/c.ts → shared/a.ts"]);
    expect(circlesAmong(sources)).toEqual([]);
  });

  test("are complemented by a check for import cycles between folders", () => {
    const circle = fixture({
      "shared/a/deep/one.ts": 'import { two } from "../../b/two.ts";',
      "shared/b/three.ts": 'import type { Four } from "../a/four.ts";',
    });

    expect(circlesAmongFolders(circle)).toEqual(["shared/a → shared/b → shared/a"]);
    expect(circlesAmongFolders(sources)).toEqual([]);
  });
});

describe("below tier 6", () => {
  test.each([
    ["Date.now()", "reads the clock of the machine (Date.now)"],
    ["new Date()", "reads the clock of the machine (new Date())"],
    ["performance.now()", "reads the clock of the machine (performance)"],
    ["process.hrtime()", "asks the process"],
    ["setTimeout(go, 5)", "waits by a timer of the machine"],
    ["setImmediate(go)", "waits by a timer of the machine"],
    ["AbortSignal.timeout(5)", "waits by a timer of the machine (AbortSignal.timeout)"],
    ["Math.random()", "draws from the machine (Math.random)"],
    ["crypto.randomUUID()", "draws from the machine (node:crypto)"],
    ["randomBytes(8)", "draws from the machine (node:crypto)"],
    ["crypto.subtle", "uses crypto.subtle, whose order of completion is not ours"],
    ["new Worker(url)", "starts a thread"],
    ["await fetch(url)", "goes to the network (fetch)"],
    ["globalThis.setTimeout", "reaches for globalThis"],
  ])("%s is a breach, but not above it", (code, why) => {
    const text = `export const a = async (x) =>\n  ${code};\n`;

    expect(breachesOfDeterminism(fixture({ "nodes/cluster/a.ts": text }))).toEqual([`nodes/cluster/a.ts:2: ${why}`]);
    expect(breachesOfDeterminism(fixture({ "nodes/platform/a.ts": text }))).toEqual([]);
  });

  test("time and randomness come through ports, so the names of the ports' own methods are no breach", () => {
    const text =
      "// Date.now()\nconst at = new Date(clock.now());\ntimers.setTimeout(5);\nawait this.fetch(x);\nconst s = 'Math.random()';";

    expect(breachesOfDeterminism(fixture({ "nodes/cluster/a.ts": text }))).toEqual([]);
  });

  test("no file reads the machine's time or randomness, or uses its threads or network, directly", () => {
    expect(breachesOfDeterminism(sources)).toEqual([]);
  });

  test("a port has only types and no code that runs", () => {
    const running = fixture({ "nodes/ports/a.ts": "export type A = string;\nexport const a = 1;\n" });

    expect(breachesOfPortsAreTypes(running)).toEqual(["nodes/ports/a.ts:2: a port holds types only"]);
    expect(breachesOfPortsAreTypes(sources)).toEqual([]);
  });
});

describe("peers", () => {
  /** The real sources, with a line put before one file or in a new one. That file comes last. */
  function planted(path: string, line: string): readonly SourceFile[] {
    const text = sources.find((source) => source.path === path)?.text ?? "";
    return [...sources.filter((source) => source.path !== path), sourceFile(path, `${line}\n${text}`)];
  }

  test.each([
    ["nodes/cluster/a.ts", "await peer.link.report(signal);"],
    ["nodes/registry/a.ts", "await compare(directory.peer(node)?.link);"],
    ["nodes/cluster/a.ts", "peers.map(async ({ nodeInfo: { node }, link }) => await link.hold(request, signal));"],
    ["nodes/http/a.ts", "const { link: calls } = peer;"],
    ["nodes/node.ts", "await peers.dial(address).handshake(self, signal);"],
    ["nodes/cluster/transfer/fetch-range.ts", "await member.link.have(repo, [], signal);"],
    ["nodes/registry/undelete/plan-restore.ts", "await peer.link.lastValues(question, signal);"],
  ])("are not called directly: %s with %s", (path, line) => {
    expect(breachesOfPeerCalls(planted(path, line))).toEqual([`${path}:1: calls a peer without askPeer or askMembers`]);
  });

  test("are asked only through askPeer and askMembers, outside protocol drivers and streams", () => {
    expect(breachesOfPeerCalls([])).toContain("nodes/ports/peers.ts: no calls were found");
    expect(breachesOfPeerCalls(sources.filter(({ path }) => !path.startsWith("nodes/cluster/")))).toContain(
      "nodes/cluster/membership/ask-members.ts: is listed as an exception, and takes no link",
    );
    expect(breachesOfPeerCalls(sources)).toEqual([]);
  });

  test.each([
    ["nodes/cluster/a.ts", "if (peer.protocol.max < 2) skip();"],
    ["nodes/cluster/a.ts", "if (peer.protocol.max < PROTOCOL_VERSION_MAX) skip();"],
    ["nodes/cluster/a.ts", "if (NEEDED > (peer.nodeInfo?.protocol?.max ?? 0)) skip();"],
    ["nodes/cluster/a.ts", "const versions = new Map(known.map((one) => [one.node, one.protocol.max]));"],
    ["nodes/cluster/a.ts", "const { protocol: theirs } = caller; if (theirs.max >= NEEDED) send();"],
    ["nodes/cluster/a.ts", "const { max } = peer.protocol;"],
    ["nodes/cluster/a.ts", "peers.filter(({ protocol: { max } }) => max >= NEEDED);"],
    ["nodes/cluster/a.ts", "const PULLS_PROTOCOL = 3;"],
    ["nodes/http/a.ts", "if (outdatedMembers(deps).length > 0) sendOldForm();"],
    ["nodes/cli/a.ts", "if (member.version !== own) skip();"],
    ["nodes/cli/a.ts", 'import { VERSION } from "../../shared/version.ts"; if (version !== VERSION) skip();'],
    ["shared/status/a.ts", 'if (version?.startsWith("0.8")) skip();'],
    ["nodes/cluster/membership/peer-directory.ts", "if (info.protocol.max < PROTOCOL_VERSION_MAX) skip();"],
    ["nodes/registry/policy/apply-policy.ts", "const isNew = member.protocol.max === PROTOCOL_VERSION_MAX;"],
  ])("are not treated by their version: %s with %s", (path, line) => {
    const breaches = breachesOfPeerVersions(planted(path, line).slice(-1));

    expect(breaches.filter((breach) => breach.startsWith(path))).toEqual([`${path}:1: branches on a peer's version`]);
  });

  test("have their versions compared only in the handshake, and to refuse a key that they cannot read", () => {
    const harmless =
      'if (url.protocol === "https:" && member.version !== undefined) show(Math.max(1, policy.version));';

    expect(breachesOfPeerVersions([])).toContain(
      "shared/policy/added-keys.ts: is listed as an exception, and reads no version",
    );
    expect(breachesOfPeerVersions(planted("nodes/cli/a.ts", harmless))).toEqual([]);
  });
});

describe("escape hatches", () => {
  test.each([
    ["const a = b as any;", "casts to any"],
    ["// @ts-ignore", "switches the compiler off"],
    ["// @ts-nocheck", "switches the compiler off"],
    ["class A { private b = 1; }", "uses an access keyword; a private field is #private"],
    ["const a = require('a');", "uses require"],
    ["// TODO later", "leaves work behind without an issue number"],
    ["// oxlint-disable-next-line", "suppresses without its rule and a reason on the same line"],
    [
      "// oxlint-disable-next-line typescript/no-explicit-any",
      "suppresses without its rule and a reason on the same line",
    ],
    ["/* eslint-disable */", "suppresses without its rule and a reason on the same line"],
    ["// @ts-expect-error", "suppresses without its rule and a reason on the same line"],
    ["// biome-ignore format: no", "suppresses without its rule and a reason on the same line"],
  ])("%s is a breach", (text, why) => {
    expect(breachesOfHonesty(fixture({ "shared/a.ts": text }))).toEqual([`shared/a.ts:1: ${why}`]);
  });

  test("a suppression that names its rule and its reason is allowed, and so is a private constructor", () => {
    const text = [
      "// oxlint-disable-next-line typescript/no-deprecated -- the only call that older peers understand",
      "// @ts-expect-error TS2345: the declaration lags behind the package",
      "// biome-ignore format: the columns of the table are the point",
      "// TODO(issue 7): the second region",
      "class Port { private constructor() {} }",
      'const text = "as any, @ts-ignore";',
    ].join("\n");

    expect(breachesOfHonesty(fixture({ "shared/a.ts": text }))).toEqual([]);
  });

  test("no file bypasses the compiler or the linter", () => {
    expect(breachesOfHonesty(sources)).toEqual([]);
  });
});

test("signatures are compared in constant time (Harbor CVE-2023-20902, GO-2023-2109, f2eccb118)", () => {
  const signing =
    'import { createHmac, timingSafeEqual } from "node:crypto";\nconst made = createHmac("sha256", key);\n';
  const guessable = fixture({ "nodes/storage/a.ts": `${signing}if (made.digest("hex") !== given) refuse();\n` });
  const safe = fixture({ "nodes/storage/a.ts": `${signing}if (!timingSafeEqual(made.digest(), given)) refuse();\n` });

  expect(breachesOfSecrecy(guessable)).toEqual([
    "nodes/storage/a.ts:2: computes a value from a secret, and the file has no timingSafeEqual",
  ]);
  expect(breachesOfSecrecy(safe)).toEqual([]);
  expect(breachesOfSecrecy(sources)).toEqual([]);
});

test("commands catch by isUserError, because a test for CliError misses what the registry client throws", () => {
  const testing = sources.filter(
    ({ path, scan }) => path.startsWith("nodes/") && scan.code.includes("instanceof CliError"),
  );

  expect(testing.map(({ path }) => path)).toEqual(["nodes/cli/terminal/cli-error.ts"]);
});

test("one file builds undici's agents, so that no client has proxies or authorities of its own", () => {
  const building = sources.filter(
    ({ path, scan }) =>
      path.startsWith("nodes/") &&
      scan.imports.some(({ specifier }) => specifier === "undici") &&
      /new [\w.]*Agent\(/.test(scan.code),
  );

  expect(building.map(({ path }) => path)).toEqual(["nodes/platform/outbound/agents.ts"]);
});

describe("names and places", () => {
  test("no folder or file is called utils, helpers or common", () => {
    expect(
      breachesOfNaming(["nodes/utils/a.ts", "shared/helpers.ts", "test/common/a.test.ts", "shared/units.ts"]),
    ).toEqual([
      "nodes/utils/a.ts:1: a name that says nothing",
      "shared/helpers.ts:1: a name that says nothing",
      "test/common/a.test.ts:1: a name that says nothing",
    ]);
    expect(breachesOfNaming(files)).toEqual([]);
  });

  test("the top level is fixed", () => {
    expect(breachesOfTopLevel(["tools/a.md", "nodes/main.ts", ".ci/run", "vitest.config.ts"])).toEqual([
      "tools: does not belong at the top level",
      "vitest.config.ts: does not belong at the top level",
    ]);
    expect(breachesOfTopLevel(files)).toEqual([]);
  });

  test("every top folder and every module of the node has a README", () => {
    const sample = ["shared/README.md", "shared/a.ts", "nodes/rpc/a.ts", "proto/gen/a.ts"];

    expect(breachesOfReadmes(sample)).toEqual(["nodes/rpc: has no README.md"]);
    expect(breachesOfReadmes(files)).toEqual([]);
  });

  test("every package is pinned, and no entry of the lock file names a host", () => {
    const manifest = { dependencies: { level: "^10.0.0" }, devDependencies: { vitest: "5.1.1" } };
    const lock = { packages: { "node_modules/level": { resolved: "https://mirror.invalid/level.tgz" } } };

    expect(breachesOfManifest(manifest, lock)).toEqual([
      "package.json: level is ^10.0.0, not one version",
      "package-lock.json: node_modules/level names where it was downloaded",
    ]);
    expect(breachesOfManifest(JSON.parse(readText("package.json")), JSON.parse(readText("package-lock.json")))).toEqual(
      [],
    );
  });

  test("no installed package has a known advisory (protobufjs CVE-2026-44291)", () => {
    const lock = {
      packages: {
        "node_modules/protobufjs": { version: "7.10.0" },
        "node_modules/a/node_modules/protobufjs": { version: "7.5.5" },
        "node_modules/@grpc/grpc-js": { version: "1.9.15" },
      },
    };

    expect(breachesOfManifest({}, lock)).toEqual([
      "package-lock.json: node_modules/a/node_modules/protobufjs is 7.5.5, older than 7.5.6 (CVE-2026-44291)",
      "package-lock.json: node_modules/@grpc/grpc-js is 1.9.15, older than 1.14.4 (CVE-2026-48068)",
    ]);
  });
});

describe("what is shipped", () => {
  const { files: shipped }: { files: readonly string[] } = JSON.parse(readText("package.json"));
  const isShipped = (file: string): boolean => shipped.some((pattern) => matchesGlob(file, pattern));
  const missingFrom = (all: readonly SourceFile[]): readonly string[] =>
    all
      .filter(({ path }) => isShipped(path))
      .flatMap(({ path, scan }) => scan.imports.flatMap(({ specifier = "" }) => importedFile(path, specifier) ?? []))
      .filter((file) => !isShipped(file));

  test("includes every file that it imports", () => {
    expect(missingFrom(fixture({ "cluster-sim/lab/a.ts": 'import "../prng.ts";' }))).toEqual(["cluster-sim/prng.ts"]);
    expect(missingFrom(sources)).toEqual([]);
  });

  test("by .dockerignore has the package's parts of the simulator", () => {
    const parts = shipped.flatMap((pattern) => /^cluster-sim\/(?:lab|.*)/.exec(pattern) ?? []);

    expect(new Set(readText(".dockerignore").match(/cluster-sim\S*/g))).toEqual(new Set(parts));
  });
});

describe("a skip without a declared need", () => {
  test.each([
    'test.skip("a", run);',
    'describe.skipIf(isLate)("a", run);',
    'test.runIf(isEarly)("a", run);',
    'test.todo("a");',
    'test("a", { skip: true }, run);',
    'test("a", (context) => context.skip());',
  ])("is a breach: %s", (text) => {
    const file = fixture({ "test/a.test.ts": `import { test } from "vitest"; ${text}` });

    expect(breachesOfSkips(file)).toEqual(["test/a.test.ts:1: skips a test without declaring a need"]);
  });

  test("is in no test", () => {
    expect(breachesOfSkips(sources)).toEqual([]);
  });
});

describe("routes", () => {
  test("a route without a declared access is a breach", () => {
    const routes = [
      { method: "GET", path: "/v2/", access: "none" },
      { method: "GET", path: "/secret" },
      { method: "PUT", path: "/odd", access: "whoever" },
    ];

    expect(breachesOfRoutes(routes)).toEqual([
      "GET /secret: declares no known access (undefined)",
      'PUT /odd: declares no known access ("whoever")',
    ]);
    expect(breachesOfRoutes([])).toEqual(["the table of routes is empty"]);
    expect(breachesOfRoutes(undefined)).toEqual(["there is no table of routes"]);
  });

  test("every endpoint declares the access that it requires", async () => {
    const module: unknown = await import(new URL("../nodes/http/routes.ts", import.meta.url).href);

    expect(
      breachesOfRoutes(typeof module === "object" && module !== null && "ROUTES" in module ? module.ROUTES : undefined),
    ).toEqual([]);
  });
});
