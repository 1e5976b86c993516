/** Three regions, of which eu loses first its link to ap, and then the other. The tests share one lab and run in order. */
import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { meridian } from "../support/clients/cli-workspace.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { WAIT_MS_MAX } from "../support/eventually.ts";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";

const POLICY = {
  replication: [{ match: "ci/**", regions: { "*": "lazy" }, minRegions: 1 }],
  immutable: [{ match: "prod/**", tags: "v*" }],
};

let lab: Lab;

beforeAll(async () => {
  lab = await startLab({ latencies: "none" });
  await untilCaughtUp(lab.nodes, WAIT_MS_MAX);
  await applyPolicy(lab.node("eu").registry, JSON.stringify(POLICY));
  await meridian(`verify --server ${lab.node("eu").registry}`);
});

afterAll(async () => await lab.stop());

const clientOf = (region: string): RegionClient => new RegionClient(lab.node(region));

test("a pull goes around a broken link, through the third region", async () => {
  const layer = randomBytes(100_000);
  const digest = await clientOf("eu").pushImage("ci/app", ["1"], [layer]);
  await expect.poll(async () => await clientOf("ap").digestOf("ci/app", "1")).toBe(digest);
  const copies = await meridian(`replication ${lab.node("eu").registry}/ci/app:1 --format json`);
  expect(JSON.parse(copies)).toMatchObject({ copies: { regions: ["eu"] } });

  await lab.cut("eu", "ap");

  expect(await clientOf("ap").pullBlob("ci/app", sha256(layer))).toMatchObject({ isIntact: true });
});

test("only the side with a majority of the regions creates an immutable tag, and it holds after the heal", async () => {
  await lab.cut("eu", "us");
  const layers = [randomBytes(100)];

  await clientOf("eu").pushImage("prod/app", ["latest"], layers);
  const [released] = await Promise.all([
    clientOf("us").pushImage("prod/app", ["v1"], [randomBytes(100)]),
    expect(clientOf("eu").pushImage("prod/app", ["v1"], layers)).rejects.toThrow(/manifests\/v1: 503/),
  ]);

  await lab.heal();
  await expect.poll(async () => await clientOf("eu").digestOf("prod/app", "v1")).toBe(released);
  await expect(clientOf("eu").pushImage("prod/app", ["v1"], layers)).rejects.toThrow(/403.*immutable/);
});
