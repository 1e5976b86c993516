/** Which refusals of a delete the client of `e2e/histories` reports as a violation. */
import { expect, test } from "vitest";
import type { Answered } from "../../../cluster-sim/checkers/history.ts";
import { Findings } from "../../../cluster-sim/model/findings.ts";
import { RecordingClient, type Target } from "../../support/clients/recording-client.ts";
import { type Scripted, startScriptedServer } from "../../support/servers/scripted-server.ts";
import { refusal } from "../../support/servers/vendor-profiles.ts";

type Write = (client: RecordingClient, target: Target) => Promise<boolean>;

const UNANSWERED = refusal(503, "UNAVAILABLE", "no answer from us-1, which may have this manifest");

async function send(answer: Scripted, request: Write): Promise<{ history: Answered[]; violations: string[] }> {
  await using server = await startScriptedServer(() => answer);
  const history: Answered[] = [];
  const findings = new Findings(() => undefined);
  const client = new RecordingClient("client", history, findings);
  await request(client, { name: "eu-1", registry: server.host, isUp: () => true });
  return { history, violations: findings.all.map(({ invariant }) => invariant) };
}

const remove: Write = async (client, target) => await client.remove(target, "shop/app", "v1");
const push: Write = async (client, target) => await client.push(target, "shop/app", "v1", "content");

test.each([
  ["the tag is unknown", refusal(404, "MANIFEST_UNKNOWN")],
  ["a member that may have the tag is silent", UNANSWERED],
])("a delete that is refused because %s is recorded as a miss, for the checkers to judge", async (_, answer) => {
  expect(await send(answer, remove)).toMatchObject({ history: [{ kind: "miss", node: "eu-1" }], violations: [] });
});

test.each([
  ["another 503 for a delete", refusal(503, "UNAVAILABLE", "the node is fenced"), remove],
  ["the same 503 for a push", UNANSWERED, push],
])("%s is a violation", async (_, answer, request) => {
  expect(await send(answer, request)).toEqual({ history: [], violations: ["I21 availability"] });
});
