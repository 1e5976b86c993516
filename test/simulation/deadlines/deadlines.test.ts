import { expect, test } from "vitest";
import { parsePolicy } from "../../../shared/policy/policy.ts";
import { Signer } from "../../support/security/signer.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { send } from "./timed-client.ts";
import {
  absentOwner,
  absentUploader,
  bucket,
  busySession,
  cutOffRead,
  DEADLINE_MS,
  FOR_EVER_MS,
  failingHolderOnBusyLink,
  forwardedUpload,
  gate,
  hungRead,
  hungWrite,
  longTagList,
  movedTag,
  RANGE,
  type Row,
  silentHolder,
  silentUpstream,
  stallingBucket,
  upstreamLayer,
  writeConcern,
} from "./waits.ts";

const LATE = "could not answer within 25 s";
const signedBy = [new Signer().publicKey];

test.each<Row<string>>([
  ["a holder's answer", silentHolder, "eu-1"],
  ["a holder's bytes", async () => await hungRead("us-1"), LATE],
  ["a holder's range", async () => await hungRead("us-1", RANGE), LATE],
  ["a holder that fails while its link is busy", failingHolderOnBusyLink, "eu-1"],
  ["an upstream's layer", async () => await upstreamLayer(1 / FOR_EVER_MS), "it sent nothing for too long"],
  ["an upstream's manifest", async () => await silentUpstream("manifests/v1"), "upstream hub"],
  ["an upstream's referrers", async () => await silentUpstream(`referrers/sha256:${"0".repeat(64)}`), LATE],
  ["an upstream's tags", longTagList, LATE],
  ["a gate's scan", async () => await gate({ blockSeverity: "high" }), "until its first scan has finished"],
  ["a scan before unscanned decides", async () => await gate({ blockSeverity: "high", unscanned: "allow" }), LATE],
  ["a gate's signatures", async () => await gate({ signedBy }), LATE],
  ["a version token", async () => await cutOffRead("min-version"), "Meridian-Min-Version"],
  ["fresh data", async () => await cutOffRead("max-staleness-ms"), "Meridian-Max-Staleness-Ms"],
  ["a forwarded upload", async () => await forwardedUpload(FOR_EVER_MS, false), LATE],
  ["the node of an upload", async () => await absentOwner(1_000), "no answer from eu-1"],
  ["the node that has a manifest's layer", absentUploader, "no answer from eu-1"],
  ["another request of the upload", busySession, LATE],
  [
    "the same, with a chunked body",
    async () => ({ ...(await busySession()), headers: { "transfer-encoding": "chunked" } }),
    LATE,
  ],
  ["a write concern", async () => await writeConcern({}), "write concern not met"],
  ["a read from the disk", async () => await hungRead("eu-1"), LATE],
  ["a write to the disk", hungWrite, LATE],
  ["the bucket", async () => await bucket(FOR_EVER_MS), LATE],
  ["a bucket at which every attempt stalls", stallingBucket, LATE],
])("an endless wait for %s ends in 503 by the deadline", async (_, arrange, cause) => {
  const response = await send(await arrange());

  expect(response).toMatchObject({ statusCode: 503, headers: { "retry-after": expect.stringMatching(/^\d+$/) } });
  expect(response.waitedMs).toBeLessThan(DEADLINE_MS);
  expect(String(await response.read())).toContain(cause);
});

test.each<Row<readonly [number, string]>>([
  [
    "a write concern that may degrade",
    async () => await writeConcern({ timeout: "25s", onTimeout: "degrade" }),
    [201, "not met"],
  ],
  ["the new image of a cached tag", movedTag, [200, "served from the cache"]],
  ["signatures that only decide a warning", async () => await gate({ signedBy, enforce: false }), [200, "sign"]],
])("an endless wait for %s ends in a success by the deadline", async (_, arrange, [statusCode, warning]) => {
  const response = await send(await arrange());

  expect(response).toMatchObject({ statusCode, headers: { warning: expect.stringContaining(warning) } });
  expect(response.waitedMs).toBeLessThan(DEADLINE_MS);
});

test.each([
  { timeout: undefined, diskMs: 0, seconds: 15 },
  { timeout: undefined, diskMs: 10_000, seconds: 18 },
  { timeout: "15s", diskMs: 5_000, seconds: 20 },
])(
  "a push that may degrade, with the timeout $timeout and $diskMs ms of other waits, is answered after $seconds s",
  async ({ timeout, diskMs, seconds }) => {
    const response = await send(
      await writeConcern({ onTimeout: "degrade", ...(timeout !== undefined && { timeout }) }, diskMs),
    );

    expect([response.statusCode, Math.round(response.waitedMs / 1000)]).toEqual([201, seconds]);
  },
);

test("a plan warns only of a write concern that outlasts the deadline", async () => {
  const { applyPolicy } = (await SimCluster.start(["eu-1", "us-1"])).at("eu-1").node.operations;
  const replication = [
    { match: "a", writeConcern: { regions: 2 } },
    { match: "b", writeConcern: { regions: 2, timeout: "25s" } },
    { match: "c", writeConcern: { regions: 2, timeout: "26s" } },
  ];

  expect(applyPolicy.warningsOf(parsePolicy({ replication }))).toEqual([
    { section: "replication", message: expect.stringContaining("lets a push wait 26s") },
  ]);
});
