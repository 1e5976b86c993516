/**
 * Divides the test files into three suites:
 *
 * - `basic` is `make test`. It needs nothing that the README does not list, so it is the same on every machine.
 * - `gate` is what `.ci/run` adds: every file that no list here names, so a new one runs on each change.
 * - `slow` is what `.ci/run --full` adds.
 *
 * `rest` is the last two together, and `all` is all three.
 */
import { matchesGlob } from "node:path";

const SUITES = ["basic", "gate", "slow", "rest", "all"] as const;
export type Suite = (typeof SUITES)[number];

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
  "integration/security/{gate,pending-scan}",
  "integration/storage/{released-data,s3-credentials}",
  "integration/tls/{chains,https-listener}",
  "integration/tunnel/strangers",
  "integration/upstreams/manifests",
  "simulation/accounts/accounts",
  "simulation/blobs/{holder-search,never}",
  "simulation/deadlines/deadlines",
  "simulation/events/events",
  "simulation/exports/exports",
  "simulation/feed/image-feed",
  "simulation/gc/collection",
  "simulation/health/outcomes",
  "simulation/membership/{reachability,seed-discovery}",
  "simulation/placement/write-concern",
  "simulation/policy/{immutable-tags,quotas,retention}",
  "simulation/bucket/sources",
  "simulation/region/{claims,neighbours}",
  "simulation/region-loss/assessment",
  "simulation/replication/staleness",
  "simulation/runner/first-seeds",
  "simulation/security/gate",
  "simulation/space/margin",
  "simulation/upstreams/{manifests,prune}",
  "e2e/readme",
];

/** Files of the kinds above that declare a need, or that take long, but are not slow. */
const NOT_BASIC = [
  "**/*.soak",
  "contract/{disk,journal-files,row-store}",
  "property/metadata-convergence",
  "storage/kv/journal-crashes",
  "storage/uploads/upload-interleavings",
  "unit/http/response/body-writer",
  "unit/http/server/fast-path",
  "unit/platform/data-directory/data-directory",
  "unit/platform/staging/staging-writer",
];

/**
 * Files of more than 10 seconds, and simulations of 8 or more. The gate keeps the main tests of each area, the
 * simulations of blobs, and an upgrade of two nodes, which a change to any part of a node can break.
 */
const SLOW = [
  "containers/{docker-build,in-use-hosts}",
  "contract/{object-store,s3}",
  "e2e/{console,console-tags,drill-report,drills,follow,histories,long-link,npm-install,one-name,release-recipe,shared-name,sso}",
  "e2e/{current-containerd,deltas,proxied-rollout,rollout,thin-link,three-regions,too-old-node,traffic,upgrade,upgrade-edges}",
  "e2e/{before-floor,buildkit,limited-clients,paced-upload,prefix-ownership,separate-clusters,small-disk,upgrade-region}",
  "e2e/{guides/region-outage,immutable-conflict,immutable-majority,immutable-releases}",
  "e2e/guides/{access,deployment,generated-files,other-registries,policy,production,setup,stolen-machine}",
  "e2e/{console-access,platforms}",
  "{e2e/real-drill,integration/cli/drill/run}",
  "e2e/console-{alerts,commands,policy,search}",
  "fuzz/corpus",
  "integration/accounts/{jobs-token,key-rotation,metric-names,sso}",
  "integration/cli/{members,oversized-input,serve,shared-name,upstream,wait-unconfirmed}",
  "integration/backup/bucket-recordings",
  "integration/cli/probe/{mistakes,regions}",
  "integration/cli/remote/vendors",
  "integration/deploy/{chart-manual,cluster-secret,release-files,released-chart}",
  "integration/deploy/{front,front-names,installation,packages}",
  "integration/lab/{lab,lab-command,peer-connections,rollout-hosts}",
  "integration/node/{delta-memory,head-first-clients,node-recovery,public-health,repeated-push,rollout}",
  "integration/node/{neighbours,request-log,stalled-disk,undialable}",
  "integration/rpc/{connections,hostile-subscribers}",
  "integration/security/{coverage,promote,trivy}",
  "integration/storage/{azure,azure-identity,s3,true-answers}",
  "integration/tls/{added-name,missing-ca-key,saved-directory}",
  "integration/tls/{expired-peer-certificate,mutual-tls,region-settings,restarting-owner,setup,threads}",
  "integration/tls/{former-member,invitations,peer-modes,removal,renewal,total-loss}",
  "integration/tunnel/accounts",
  "integration/upstreams/{cached-blobs,follow-meridian}",
  "registry-api/hostile/{advisories,limits,no-effect,wire-limits}",
  "registry-api/three-nodes",
  "simulation/accounts/{admission,seeds}",
  "simulation/bucket/{copied-directory,duplicates,seeds,truth}",
  "simulation/feed/rows-read",
  "simulation/gc/{clock-jumps,purge,readmission}",
  "simulation/health/{dialability,every-method}",
  "simulation/membership/{drill-seeds,leaving,members,region-health}",
  "simulation/placement/{attachment-concern,auto,census,early-copy,head-first,leaving,paced-upload,spreading,stalled-copier,unavailable-blobs}",
  "simulation/policy/{first-catch-up,in-use,in-use-edges,in-use-seeds,in-use-unlisted,overruled-deletes,quota-totals,retention-pulls,wait-leases}",
  "simulation/region/seeds",
  "simulation/replication/{anti-entropy,many-origins,replication-schedules,sealed-origins,spread,tag-histories}",
  "simulation/runner/{crash-sweep,false-alarms,kept-stories,planted-bugs,process-faults,seeds,shrink,stories,worker-pool}",
  "simulation/security/{first-scan,scan-again,scanning,verdicts}",
  "simulation/space/{abandoned-uploads,upload-quotas}",
  "simulation/upstreams/{blob-transfers,edge,edge-reports,edge-seeds,follow,hub-pieces,moved-tags,peer-routes}",
  "simulation/upstreams/{deleted-images,delta-queue,delta-races,deltas,seeds,shared-layers,wanted-images,whole-images}",
  "storage/kv/damaged-store",
  "torture/{corruption,exhaustion,kill-control,lost-sectors,power-cut,sweep,sync-order}",
];

/** Tests of connections, which run twice more over TLS: without and with TLS threads. See `../transport.ts`. */
const OVER_TLS = {
  gate: ["integration/tls/{ciphers,https-listener,proxies}", "unit/http/server/client-hello"],
  slow: [
    "integration/tls/certificates",
    "registry-api/hostile/{bodies,framing,heads,slow,wire-limits}",
    "unit/http/limits/floods",
    "unit/http/server/{fast-path,wire}",
  ],
};

/** The tests of the registry API run again in the gate, through a load balancer. These start their own nodes. */
const NOT_BALANCED = ["registry-api/{manifest-parts,three-nodes,uploads-over-time}"];

const ON_AZURITE_IN_GATE = "registry-api/{blobs-read,uploads}";

export const PATTERNS = [
  ...BASIC,
  ...NOT_BASIC,
  ...SLOW,
  ...OVER_TLS.gate,
  ...OVER_TLS.slow,
  ...NOT_BALANCED,
  ON_AZURITE_IN_GATE,
];

export function matches(file: string, pattern: string): boolean {
  return matchesGlob(file, `test/${pattern}.test.ts`);
}

function suiteOfFile(file: string): Suite {
  const isIn = (patterns: readonly string[]): boolean => patterns.some((pattern) => matches(file, pattern));
  if (isIn(SLOW)) return "slow";
  return isIn(BASIC) && !isIn(NOT_BASIC) ? "basic" : "gate";
}

/** `file` is a path from the top of the repository. */
export function isInSuite(file: string, suite: Suite): boolean {
  if (suite === "all") return true;
  if (suite === "rest") return suiteOfFile(file) !== "basic";
  return suiteOfFile(file) === suite;
}

export function isInSuiteOverTls(file: string, suite: Suite): boolean {
  if (suite === "basic") return false;
  const patterns = suite === "gate" || suite === "slow" ? OVER_TLS[suite] : [...OVER_TLS.gate, ...OVER_TLS.slow];
  return patterns.some((pattern) => matches(file, pattern));
}

export function isInSuiteBalanced(file: string, suite: Suite): boolean {
  return suite !== "basic" && suite !== "slow" && !NOT_BALANCED.some((pattern) => matches(file, pattern));
}

/** The files that run through the balancer also run on Azurite: in the gate those of blobs, and the others with `--full`. */
export function isInSuiteOnAzurite(file: string, suite: Suite): boolean {
  if (suite === "basic" || NOT_BALANCED.some((pattern) => matches(file, pattern))) return false;
  return suite === "all" || suite === "rest" || matches(file, ON_AZURITE_IN_GATE) === (suite === "gate");
}

/** `make test` chooses among all tests when it is given files or any REQUIRE_ variable. */
export function suiteOf(env: Readonly<Record<string, string | undefined>>): Suite {
  const wanted = env["MERIDIAN_SUITE"] ?? "all";
  const suite = SUITES.find((name) => name === wanted);
  if (suite === undefined) throw new Error(`MERIDIAN_SUITE: \`${wanted}\` is none of ${SUITES.join(", ")}`);
  if (suite !== "basic") return suite;
  const given = Object.keys(env).filter((name) => env[name] !== "");
  return given.some((name) => name === "FILES" || name.startsWith("REQUIRE_")) ? "all" : "basic";
}
