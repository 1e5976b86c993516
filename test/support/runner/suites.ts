/**
 * Divides the test files into two suites. The basic one, `make test`, needs nothing that the README does not list, so it
 * is the same on every machine. `make test-rest` runs the other files, and `make test-all` both.
 */
import { matchesGlob } from "node:path";

export type Suite = "basic" | "rest" | "all";

/** Paths below `test/`, without `.test.ts`. Every area has some; whole kinds are here if they are fast. */
const BASIC = [
  "*",
  "{unit,property,contract,storage,registry-api}/**/*",
  "integration/accounts/login",
  "integration/backup/{backup,released-*}",
  "integration/cli/{images,policy,tags,undelete}",
  "integration/deploy/systemd",
  "integration/events/webhooks",
  "integration/exports/targets",
  "integration/lab/{front,link-proxy}",
  "integration/node/twin",
  "integration/rpc/rpc",
  "integration/security/gate",
  "integration/storage/{released-data,s3-credentials}",
  "integration/tls/mutual-tls",
  "integration/upstreams/manifests",
  "simulation/accounts/accounts",
  "simulation/blobs/blob-fetch",
  "simulation/events/events",
  "simulation/exports/exports",
  "simulation/feed/image-feed",
  "simulation/gc/collection",
  "simulation/health/outcomes",
  "simulation/membership/members",
  "simulation/placement/write-concern",
  "simulation/policy/{immutable-tags,quotas,retention}",
  "simulation/replication/replication",
  "simulation/runner/first-seeds",
  "simulation/security/gate",
  "simulation/space/margin",
  "simulation/upstreams/{manifests,prune}",
  "e2e/readme",
];

/** Files of the kinds above that declare a need, or that take long. */
const NOT_BASIC = [
  "**/*.soak",
  "contract/{disk,journal-files,row-store,s3}",
  "property/metadata-convergence",
  "registry-api/hostile/advisories",
  "storage/kv/{damaged-store,journal-crashes}",
  "storage/uploads/upload-interleavings",
  "unit/http/response/body-writer",
  "unit/http/server/fast-path",
  "unit/platform/data-directory/data-directory",
  "unit/platform/staging/staging-writer",
];

export const PATTERNS = [...BASIC, ...NOT_BASIC];

export function matches(file: string, pattern: string): boolean {
  return matchesGlob(file, `test/${pattern}.test.ts`);
}

/** `file` is a path from the top of the repository. */
export function isInSuite(file: string, suite: Suite): boolean {
  const isBasic = BASIC.some((one) => matches(file, one)) && !NOT_BASIC.some((one) => matches(file, one));
  return suite === "all" || isBasic === (suite === "basic");
}

/** `make test` chooses among all tests when it is given files or any REQUIRE_ variable. */
export function suiteOf(env: Readonly<Record<string, string | undefined>>): Suite {
  const suite = env["MERIDIAN_SUITE"] ?? "all";
  if (suite === "all" || suite === "rest") return suite;
  if (suite !== "basic") throw new Error(`MERIDIAN_SUITE: \`${suite}\` is none of basic, rest and all`);
  const given = Object.keys(env).filter((name) => env[name] !== "");
  return given.some((name) => name === "FILES" || name.startsWith("REQUIRE_")) ? "all" : "basic";
}
