import { expect, test } from "vitest";
import type { ClusterJson } from "../../../../shared/api/cluster.ts";
import { alertsOf } from "../../../../shared/status/alerts.ts";
import { listen } from "../listening-node.ts";

test("the status of a node names its late events, and an alert warns of them", async () => {
  await using listening = await listen();
  listening.node.workers.every(60_000, { name: "slow", work: () => undefined, eventDelayMs: () => 42_000 });

  const response = await fetch(`http://127.0.0.1:${listening.port}/api/v1/cluster`);
  const cluster: ClusterJson = JSON.parse(await response.text());
  const alerts = alertsOf({ cluster, lag: [], conflicts: { conflicts: [] } });

  expect(cluster.members[0]?.lateEvents).toContainEqual({ worker: "slow", delayMs: 42_000 });
  expect(alerts).toContainEqual({
    severity: "warning",
    kind: "late-events",
    node: "eu-1",
    summary: "events of eu-1 are 42s late",
    advice: "meridian status --verbose --node eu-1 shows the worker slow",
  });
});
