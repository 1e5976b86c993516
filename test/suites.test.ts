import { relative } from "node:path";
import { describe, expect, test } from "vitest";
import { PROJECT, run } from "./support/deploy/programs.ts";
import { isInSuite, matches, PATTERNS, suiteOf } from "./support/runner/suites.ts";
import { listFiles, readSources, readText } from "./support/tidy/source-file.ts";

const tests = listFiles().filter((file) => file.endsWith(".test.ts"));
const basic = tests.filter((file) => isInSuite(file, "basic"));

/** Integration and simulation have a folder for each area; any other kind is one area. */
function areaOf(file: string): string {
  return /^test\/((?:integration|simulation)\/[^/]+|[^/]+)\//.exec(file)?.[1] ?? "tidy";
}

describe("make test", () => {
  test("has no test that declares a need", () => {
    const candidates = tests.filter((file) => readText(file).includes("needs("));
    const needing = readSources(candidates).filter(({ scan }) => /(?<![.\w$])needs\(/.test(scan.code));

    expect(needing.map(({ path }) => path)).toContain("test/torture/power-cut.test.ts");
    expect(needing.map(({ path }) => path).filter((path) => basic.includes(path))).toEqual([]);
  });

  test("touches every area but those that need root or other programs, and the fuzzer", () => {
    const touched = new Set(basic.map((file) => areaOf(file)));

    const untouched = new Set(tests.map((file) => areaOf(file))).difference(touched);

    expect([...untouched].toSorted()).toEqual(["containers", "fuzz", "keycloak", "kubernetes", "torture"]);
  });

  test("names no file that is gone", () => {
    const names = PATTERNS.flatMap((pattern) => {
      const [, before = pattern, choices = "", after = ""] = /^(.*)\{(.*)\}(.*)$/.exec(pattern) ?? [];
      return choices.split(",").map((choice) => `${before}${choice}${after}`);
    });

    expect(names.filter((name) => !tests.some((file) => matches(file, name)))).toEqual([]);
  });

  test("and make test-rest run every file once", () => {
    const rest = tests.filter((file) => isInSuite(file, "rest"));

    expect([...basic, ...rest].toSorted()).toEqual(tests.toSorted());
  });

  test.each([
    [{}, "basic"],
    [{ SAMPLE: "7", FILES: "", REQUIRE_ROOT: "" }, "basic"],
    [{ FILES: "test/e2e" }, "all"],
    [{ REQUIRE_DOCKER: "1" }, "all"],
    [{ REQUIRE_TOOLS: "1" }, "all"],
  ])("with %o chooses the suite %s", (variables, suite) => {
    expect(suiteOf({ MERIDIAN_SUITE: "basic", ...variables })).toBe(suite);
  });
});

/** Asks the runner itself, which finds no file in a directory that its configuration lacks. */
async function filesRunWith(variables: NodeJS.ProcessEnv): Promise<readonly string[]> {
  const words = ["list", "--config=test/vitest.config.ts", "--filesOnly", "--json"];
  const { stdout } = await run("node_modules/.bin/vitest", words, { env: { MERIDIAN_SUITE: "all", ...variables } });
  const listed: readonly { readonly file: string }[] = JSON.parse(stdout);
  return listed.map(({ file }) => relative(PROJECT, file));
}

/** For each area, a file with real processes and clients. */
const MAIN_TESTS = {
  accounts: "e2e/accounts",
  backups: "e2e/guides/operations",
  chart: "integration/deploy/chart",
  console: "e2e/console-traffic",
  disks: "torture/failing-disk",
  edges: "e2e/edge",
  exports: "e2e/exports",
  failover: "e2e/failover",
  garbageCollection: "e2e/garbage-collection",
  image: "containers/three-regions",
  policy: "e2e/replication-policy",
  replication: "e2e/readme",
  s3: "integration/storage/s3-cache",
  scanning: "integration/security/vulnerabilities",
  sharedBucket: "integration/storage/s3-shared",
  signatures: "integration/security/cosign",
  tls: "integration/lab/secure-lab",
  tunnels: "integration/tunnel/three-regions",
  upgrade: "e2e/upgrade-two-nodes",
  upstreams: "e2e/upstreams",
};

describe(".ci/run", () => {
  const gate = [...basic, ...tests.filter((file) => isInSuite(file, "gate"))];

  test("and --full divide the files between them", () => {
    const slow = tests.filter((file) => isInSuite(file, "slow"));

    expect([...gate, ...slow].toSorted()).toEqual(tests.toSorted());
  });

  test("--full and the soak leave out only the files that have a target of their own", async () => {
    const found = new Set(await filesRunWith({ MERIDIAN_SOAK: "1" }));

    const leftOut = tests.filter((file) => !found.has(file));

    expect(leftOut.toSorted()).toEqual([
      "test/keycloak/sso.test.ts",
      "test/kubernetes/in-use.test.ts",
      "test/kubernetes/manual.test.ts",
      "test/kubernetes/migration.test.ts",
    ]);
  });

  test("runs a file that no list names", () => {
    expect(isInSuite("test/e2e/new.test.ts", "gate")).toBe(true);
  });

  test("keeps the main test of each area", () => {
    expect(Object.values(MAIN_TESTS).filter((name) => !gate.includes(`test/${name}.test.ts`))).toEqual([]);
  });
});
