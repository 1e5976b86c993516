/**
 * Each kind of test is a project of the runner, so `make test-all` is one run with one set of totals.
 *
 * Projects that only compute run first, with a worker for each core. Those that start processes spend much of their time
 * waiting, and get more. Whole clusters run last, with fewer, so that their deadlines are no matter of luck.
 */
import { globSync } from "node:fs";
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";
import { isInSuite, isInSuiteBalanced, isInSuiteOnAzurite, isInSuiteOverTls, type Suite } from "./suites.ts";

export const ROOT = fileURLToPath(new URL("../../..", import.meta.url));

/** A phase with a lower order finishes before the next begins. */
type Phase = { readonly order: number; readonly workers: number; readonly execArgv?: readonly string[] };

/**
 * By default V8 collects the whole heap after every 64 MiB of new buffers, which is a third of the time of a test that
 * moves layers. With these flags, buffers only count towards the limit of the heap, which begins higher.
 */
const FEWER_COLLECTIONS = ["--external-memory-accounted-in-global-limit", "--initial-old-space-size=512"];

const CORES = availableParallelism();
const COMPUTING: Phase = { order: 0, workers: CORES, execArgv: FEWER_COLLECTIONS };
const PROCESSES: Phase = { order: 1, workers: Math.ceil(CORES * 1.5) };
const CLUSTERS: Phase = { order: 2, workers: Math.max(2, Math.floor(CORES / 2)) };

export type Project = {
  readonly name: string;
  readonly include: string;
  readonly phase: Phase;
  readonly timeoutMs: number;
  /** For a project that runs the files of others again: the variables that change their set-up, and which files it takes. */
  readonly rerun?: {
    readonly env: Readonly<Record<string, string>>;
    readonly isInSuite: (file: string, suite: Suite) => boolean;
  };
};

const REGISTRY_API = { include: "test/registry-api/*.test.ts", phase: PROCESSES, timeoutMs: 60_000 };

function overTls(name: string, threads: number): Project {
  const rerun = { env: { MERIDIAN_TEST_TLS_THREADS: `${threads}` }, isInSuite: isInSuiteOverTls };
  return { name, include: "test/**/*.test.ts", phase: PROCESSES, timeoutMs: 60_000, rerun };
}

export const PROJECTS: readonly Project[] = [
  { name: "tidy", include: "test/*.test.ts", phase: COMPUTING, timeoutMs: 60_000 },
  { name: "unit", include: "test/unit/**/*.test.ts", phase: COMPUTING, timeoutMs: 60_000 },
  { name: "property", include: "test/property/**/*.test.ts", phase: COMPUTING, timeoutMs: 60_000 },
  { name: "fuzz", include: "test/fuzz/**/*.test.ts", phase: COMPUTING, timeoutMs: 60_000 },
  { name: "contract", include: "test/contract/**/*.test.ts", phase: COMPUTING, timeoutMs: 60_000 },
  { name: "storage", include: "test/storage/**/*.test.ts", phase: COMPUTING, timeoutMs: 60_000 },
  { name: "registry-api", include: "test/registry-api/**/*.test.ts", phase: PROCESSES, timeoutMs: 60_000 },
  // Through a load balancer in front of three nodes.
  { name: "balanced", ...REGISTRY_API, rerun: { env: { MERIDIAN_TEST_BALANCED: "1" }, isInSuite: isInSuiteBalanced } },
  // On a node that keeps its blobs in Azure's emulator.
  { name: "azurite", ...REGISTRY_API, rerun: { env: { MERIDIAN_TEST_AZURITE: "1" }, isInSuite: isInSuiteOnAzurite } },
  { name: "integration", include: "test/integration/**/*.test.ts", phase: PROCESSES, timeoutMs: 60_000 },
  overTls("tls-main", 0),
  overTls("tls-threads", 2),
  { name: "simulation", include: "test/simulation/**/*.test.ts", phase: COMPUTING, timeoutMs: 300_000 },
  { name: "torture", include: "test/torture/**/*.test.ts", phase: PROCESSES, timeoutMs: 1_800_000 },
  { name: "e2e", include: "test/e2e/**/*.test.ts", phase: CLUSTERS, timeoutMs: 300_000 },
  { name: "containers", include: "test/containers/**/*.test.ts", phase: CLUSTERS, timeoutMs: 600_000 },
];

/** It changes the cluster and the machine that it finds, so it exists only within `kubernetes/sandbox`. */
export const KUBERNETES: Project = {
  name: "kubernetes",
  include: "test/kubernetes/*.test.ts",
  phase: CLUSTERS,
  timeoutMs: 600_000,
};
/** It needs a download of 176 MB, whose folder `make keycloak` names. */
export const KEYCLOAK: Project = {
  name: "keycloak",
  include: "test/keycloak/*.test.ts",
  phase: CLUSTERS,
  timeoutMs: 900_000,
};

/** Returns the paths that the project runs in the suite. Only a soak runs those that end in `.soak.test.ts`. */
export function filesOf({ include, rerun }: Project, suite: Suite, isSoak = false): string[] {
  const files = globSync(include, { cwd: ROOT }).filter((file) => isSoak || !file.endsWith(".soak.test.ts"));
  return files.filter((file) => (rerun?.isInSuite ?? isInSuite)(file, suite));
}
