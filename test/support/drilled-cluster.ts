/** Three regions in this process, behind an address for each region's clients, on which `meridian drill` is typed. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { Front } from "../../cluster-sim/lab/front/front.ts";
import type { DrillReport } from "../../nodes/cli/drill/report/drill-report.ts";
import type { DrillJson } from "../../shared/api/drills.ts";
import { type Typed, type TypedIn, type } from "./clients/cli-session.ts";
import { eventually } from "./eventually.ts";
import { applyPolicy } from "./fixtures/lazy-policy.ts";
import { temporaryFolder } from "./temporary-folder.ts";
import { HOST, startTestCluster, type TestCluster } from "./test-node.ts";

const REGIONS = ["eu", "us", "ap"] as const;
type Region = (typeof REGIONS)[number];

export const DRILL_POLICY = {
  replication: [
    { match: "prod/**", regions: { "*": "eager" } },
    { match: "{ci/*,probe}", minRegions: 1 },
  ],
};

export type DrilledCluster = AsyncDisposable & {
  readonly nodes: TestCluster;
  /** Has only the report's files, of which `html` is one. */
  readonly folder: string;
  readonly html: string;
  readonly addressOf: (region: Region) => string;
  /** Types a command that must succeed at us, and returns its output. */
  readonly run: (line: string) => Promise<string>;
  readonly isGreen: (region: Region) => Promise<boolean>;
  /** The probe's repository at the address of the clients in `region`, by default eu. */
  readonly through: (region?: Region) => string;
  /** Resolves when the clients of each region reach it, and the nodes reach each other. */
  readonly untilSettled: () => Promise<void>;
  /** Types a drill of eu. By default it selects `prod/**`, and is sent to eu. */
  readonly drill: (options: string, typed?: TypedIn) => Promise<Typed>;
  readonly report: () => Promise<DrillReport>;
  /** Why the drill of the last report has ended, as the nodes have recorded it. */
  readonly lastEnd: () => Promise<string | undefined>;
};

export function parseReport(text: string): DrillReport {
  const report: DrillReport = JSON.parse(text);
  return report;
}

/** Every region has `prod/app:v1`, and only eu has `ci/job:1`. */
export async function startDrilledCluster(): Promise<DrilledCluster> {
  await using resources = new AsyncDisposableStack();
  const folder = await temporaryFolder();
  resources.defer(folder.remove);
  const nodes = resources.use(await startTestCluster("drilled"));
  const addressOf = (region: Region): string => `${HOST}:${nodes[region].port}`;
  const run = async (line: string): Promise<string> => {
    const { exitCode, out, err } = await type(line.split(" "), { environment: { MERIDIAN_SERVER: addressOf("us") } });
    expect(exitCode, err).toBe(0);
    return out;
  };
  const isGreen = async (region: Region) => (await nodes[region].client.get("/healthz/region")).status === 200;
  const front = await Front.open({
    nodes: REGIONS.map((region) => ({
      name: `${region}-1`,
      region,
      registry: addressOf(region),
      ops: addressOf(region),
    })),
    roundTrips: {},
    ports: [],
    checkIntervalMs: 200,
  });
  resources.defer(async () => await front.close());
  await applyPolicy(addressOf("eu"), JSON.stringify(DRILL_POLICY));
  await run(`push sample:app ${addressOf("eu")}/prod/app:v1`);
  await run(`push sample:job ${addressOf("eu")}/ci/job:1`);
  await run(`wait ${addressOf("eu")}/prod/app:v1 --regions all --level resident`);

  const html = join(folder.path, "eu.html");
  const report = async () => parseReport(await readFile(join(folder.path, "eu.json"), "utf8"));
  const running = resources.move();
  return {
    nodes,
    folder: folder.path,
    html,
    addressOf,
    run,
    isGreen,
    through: (region: Region = "eu") => `${front.status().find((one) => one.region === region)?.address}/probe`,
    untilSettled: async () => {
      await eventually(async () => front.status().every(({ region, leadsTo }) => leadsTo.join() === `${region}-1`));
      // The load balancer finds a restarted node before its peers do, and until then they refuse a drill.
      for (const { client } of [nodes.eu, nodes.us, nodes.ap]) {
        const readLoss = async () => (await client.get("/api/v1/region-loss?region=eu")).body.toString();
        await eventually(async () => (await readLoss()).includes('"complete":true'));
      }
    },
    drill: async (options: string, { environment, ...typed }: TypedIn = {}) => {
      const images = options.includes("--images") ? [] : ["--images", "prod/**"];
      const file = options.includes("--report") ? [] : ["--report", html];
      return await type(["drill", "--region", "eu", ...images, ...file, ...options.split(" ")], {
        ...typed,
        environment: environment ?? { MERIDIAN_SERVER: addressOf("eu") },
      });
    },
    report,
    lastEnd: async () => {
      const { body } = await nodes.us.client.get(`/api/v1/drills/${(await report()).id}`);
      const { ended }: DrillJson = JSON.parse(body.toString());
      return ended?.reason;
    },
    [Symbol.asyncDispose]: async () => await running.disposeAsync(),
  };
}
