import { relative } from "node:path";
import { describe, expect, test } from "vitest";
import { PROJECT, run } from "./support/deploy/programs.ts";
import { hasTest } from "./support/manual/has-test.ts";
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

/** Each promise of the README in its own words, a file that shows it on real sockets, and the first words of that test. */
const PROMISES: readonly (readonly [promise: string, file: string, title: string])[] = [
  ["Push to any node, pull from any node", "e2e/readme", "the README's commands work"],
  ["when it recovers, all nodes converge", "e2e/readme", "the README's commands work"],
  ["a new immutable tag needs a majority", "e2e/broken-links", "only the side with a majority"],
  ["a web console", "e2e/console-traffic", "is empty at first, then shows pulls"],
  // No test asserts a wall time. This one sees that the near node fetches the layers, and then serves them itself.
  ["Even the first pull beats a distant registry", "e2e/readme", "the README's commands work"],
  ["A rollout reaches 1,000 hosts", "e2e/many-hosts", "100 hosts pull at once"],
  ["shows what a change costs", "integration/cli/policy", "plan shows the bytes on each link and their cost"],
  ["which team caused the bill", "integration/node/traffic", "a viewer sees each account's pulls and their cost"],
  ["rehearse the loss of a region", "integration/cli/drill/objectives", "a sound cluster passes"],
  ["A pull goes around a broken link", "e2e/broken-links", "a pull goes around a broken link"],
  ["A remote site can download only what changed", "integration/upstreams/deltas", "an edge rebuilds a layer"],
  ["read-only [edges]", "e2e/edge", "an edge behind a proxy follows a secure hub"],
  ["Docker,", "e2e/accounts", "docker pushes in eu and pulls in ap"],
  ["containerd,", "e2e/clients", "containerd pushes"],
  ["skopeo,", "e2e/accounts", "skopeo pushes in eu and pulls in ap"],
  ["crane,", "e2e/clients", "crane pushes"],
  ["oras and", "e2e/clients", "oras pushes"],
  ["helm work as with any registry", "e2e/clients", "helm pushes"],
  ["adds TLS and accounts", "integration/lab/secure-lab", "a secure lab prints commands that log in"],
  ["teams, robots", "integration/accounts/authorization", "$method $path admits whom the table names"],
  ["robots and single sign-on", "integration/accounts/sso", "starts at one node, ends at another"],
  ["scans with a `trivy`", "integration/security/vulnerabilities", "a new entry in the database lists"],
  ["Layers are kept in two regions", "e2e/replication-policy", "without a policy, an image outlives"],
  ["a push succeeds only when two regions hold it", "e2e/replication-policy", "the example policy places images"],
  ["these layers are stored only in eu", "e2e/replication-policy", "the example policy places images"],
  ["the newest builds stay", "e2e/retention", "a retention rule frees the disks"],
  ["refuses those layers to a client", "integration/node/client-region", "of %s in eu with %j gets %i"],
  ["[pull-through cache]", "e2e/public-registries", "from $vendor"],
  ["exports to registries", "e2e/exports", "an index that exists arrives"],
  ["deploy two regions with TLS and accounts", "integration/tls/two-regions", "init, invite and join"],
  ["clients get the nearest that works", "e2e/haproxy", "clients of one name get their own region"],
  ["through HAProxy or DNS", "integration/deploy/front-names", "is left out for gdnsd, which answers"],
  ["[share a bucket]", "integration/storage/shared-bucket", "a node serves a neighbour's layer"],
  ["one of them may be behind NAT", "integration/tunnel/two-regions", "a region with one HTTPS address"],
  ["[Backup]", "integration/backup/backup", "taken under pushes restores every image"],
  ["[Upgrading]", "e2e/upgrade-two-nodes", "two nodes with accounts and TLS"],
];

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

  test.for(PROMISES)("keeps a real test of the README's words %j", ([promise, file, title]) => {
    expect(readText("README.md").replaceAll(/\s+/g, " ")).toContain(promise);
    expect(gate).toContain(`test/${file}.test.ts`);
    expect(hasTest(file, title)).toBe(true);
  });
});
