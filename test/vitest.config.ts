/**
 * Sources run in Node's own module loader with types stripped, exactly as in production: what the runtime would refuse
 * (an enum, an import without its extension) fails here too.
 */
import process from "node:process";
import { fileURLToPath } from "node:url";
import { defineConfig } from "vitest/config";
import { WAIT_MS_MAX } from "./support/eventually.ts";
import { IS_SOAK } from "./support/runner/effort.ts";
import { LongestFirst } from "./support/runner/longest-first.ts";
import { ProgressReporter } from "./support/runner/progress-reporter.ts";
import { filesOf, KEYCLOAK, KUBERNETES, PROJECTS, ROOT } from "./support/runner/projects.ts";
import { probe, REQUIREMENTS } from "./support/runner/requirements.ts";
import { RequirementsReporter } from "./support/runner/requirements-reporter.ts";
import { sampleNumber } from "./support/runner/sample-number.ts";
import { suiteOf } from "./support/runner/suites.ts";

const SAMPLE = sampleNumber(process.env["SAMPLE"]);
const SUITE = suiteOf(process.env);
/** With `REQUIRE_TOOLS`, its tests run and fail if it is missing. */
const HAS_AZURITE = process.env["REQUIRE_TOOLS"] === "1" || probe("azurite").available;
const OUTSIDE_SANDBOX = process.env["MERIDIAN_TEST_KEYCLOAK"] === undefined ? PROJECTS : [KEYCLOAK];
const CHOSEN = process.env["MERIDIAN_TEST_KUBERNETES"] === "1" ? [KUBERNETES] : OUTSIDE_SANDBOX;

/**
 * Environment of all tests. They share a compile cache, because many start processes.
 *
 * Containers are reached on loopback, where Docker publishes their ports. The reaper of Testcontainers is off: it needs
 * an image of its own from the internet, and every test removes what it starts.
 */
const ENVIRONMENT = {
  SAMPLE: `${SAMPLE}`,
  NODE_COMPILE_CACHE: fileURLToPath(new URL("../.cache/compiled", import.meta.url)),
  TESTCONTAINERS_HOST_OVERRIDE: process.env["TESTCONTAINERS_HOST_OVERRIDE"] ?? "127.0.0.1",
  TESTCONTAINERS_RYUK_DISABLED: process.env["TESTCONTAINERS_RYUK_DISABLED"] ?? "true",
};

export default defineConfig({
  root: ROOT,
  test: {
    reporters: ["minimal", new RequirementsReporter(), new ProgressReporter(SUITE, SAMPLE)],
    sequence: { sequencer: LongestFirst },
    tags: Object.keys(REQUIREMENTS).map((name) => ({ name })),
    expect: { poll: { timeout: WAIT_MS_MAX } },
    projects: CHOSEN.map((project) => ({
      extends: true,
      test: {
        name: project.name,
        env: { ...ENVIRONMENT, ...project.rerun?.env },
        include: project.name === "azurite" && !HAS_AZURITE ? [] : filesOf(project, SUITE, IS_SOAK),
        setupFiles: [
          "test/support/runner/property-seed.ts",
          "test/support/runner/equal-bytes.ts",
          "test/support/runner/cpu-time.ts",
          ...(project.name === "simulation" ? ["test/support/runner/free-worlds.ts"] : []),
        ],
        pool: "forks",
        execArgv: ["--disable-warning=ExperimentalWarning", ...(project.phase.execArgv ?? [])],
        // Files share a process: loading the sources anew would take longer than most of their tests. The fuzzer must
        // load them itself, to see their coverage.
        isolate: project.name === "fuzz",
        maxWorkers: project.phase.workers,
        sequence: { groupOrder: project.phase.order },
        testTimeout: project.timeoutMs,
        hookTimeout: project.timeoutMs,
        experimental: { viteModuleRunner: false, nodeLoader: false },
      },
    })),
  },
});
