import { expect, test } from "vitest";
import type { ClusterJson, MemberJson } from "../../../../shared/api/cluster.ts";
import { alertSentence } from "../../../../shared/status/alert.ts";
import { alertsOf, type ClusterFacts } from "../../../../shared/status/alerts.ts";
import { groupedAlertsOf } from "../../../../shared/status/grouped-alerts.ts";

function member(node: string, fields: Partial<MemberJson> = {}): MemberJson {
  return { node, address: node, self: false, reachability: "reachable", forMs: 9_000, uptimeMs: 1, ...fields };
}

const detourTo = (node: string) => ({ brokenLinks: [{ node, stalled: false, relays: ["us-1"] }] });
const down = (source: string, target: string) => ({
  source,
  sourceRegion: "",
  target,
  targetRegion: "",
  reachable: false,
});
const waitingFor = (...nodes: string[]) => ({ state: "waiting" as const, reason: "a reason", waitingFor: nodes });
const EU = member("eu-1", { self: true, ...detourTo("ap-1") });
const US = member("us-1");
const AP = member("ap-1", { reachability: "unreachable", via: "us-1", ...detourTo("eu-1") });
const LAG = [down("eu-1", "ap-1"), down("ap-1", "eu-1")];
const CUT = "the direct link between ap-1 and eu-1 is down";

/** By default, what eu-1 reports while its link to ap-1 is cut. */
function factsWith(fields: Partial<ClusterJson> = {}, lag = LAG): ClusterFacts {
  const cluster = {
    cluster: "lab",
    node: "eu-1",
    region: "eu",
    members: [EU, US, AP],
    gc: waitingFor("ap-1"),
    ...fields,
  };
  return { cluster, lag, conflicts: { conflicts: [] } };
}

const summariesOf = (facts: ClusterFacts) => groupedAlertsOf(facts).map(({ summary }) => summary);

test("a cut link is one message at one of its ends", () => {
  expect(groupedAlertsOf(factsWith()).map(alertSentence)).toEqual([
    `${CUT}: pulls and copies take a detour through us-1, but garbage collection waits for the link; check the network between the two`,
  ]);
});

test("a cut link is one message at a third node", () => {
  const members = [{ ...EU, self: false }, { ...US, self: true }, member("ap-1", detourTo("eu-1"))];

  const alerts = groupedAlertsOf(factsWith({ node: "us-1", members, gc: { state: "on", waitingFor: [] } }));

  expect(alerts).toMatchObject([{ summary: CUT, cause: "pulls and copies take a detour through us-1" }]);
});

test("scripts still get each alert, and none advises evicting the member behind the detour", () => {
  const alerts = alertsOf(factsWith());

  expect(alerts.map(({ kind }) => kind)).toEqual([
    "partitioned",
    "detour",
    "unreachable",
    "detour",
    "collection-stalled",
  ]);
  expect(alerts.at(-1)?.advice).toMatch(/that needs the direct link to ap-1 back$/);
});

test("a cut link hides nothing that has another cause", () => {
  const members = [EU, US, AP, member("sa-1", { reachability: "unreachable" }), member("af-1")];

  expect(summariesOf(factsWith({ members, gc: waitingFor("ap-1", "sa-1") }, [...LAG, down("eu-1", "af-1")]))).toEqual([
    "sa-1 is unreachable",
    CUT,
    "eu-1 cannot be reached by af-1",
    "garbage collection is stalled on eu-1",
  ]);
  expect(summariesOf(factsWith({ gc: waitingFor() }))).toEqual([CUT, "garbage collection is stalled on eu-1"]);
});

test("a stalled link keeps its own alerts", () => {
  const members = [{ ...EU, brokenLinks: [{ node: "ap-1", stalled: true, relays: ["us-1"] }] }, US, member("ap-1")];

  expect(summariesOf(factsWith({ members, gc: { state: "on", waitingFor: [] } }, []))).toEqual([
    "no layers arrive on the link from ap-1 to eu-1",
    "eu-1 gets layers from ap-1 through us-1",
  ]);
});
