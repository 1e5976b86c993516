/** What happens when the grants of an edge's robot change. */
import { Parse } from "typebox/value";
import { expect, test } from "vitest";
import { EDGES_API } from "../../../shared/api/edges.ts";
import { REPLICATION_API } from "../../../shared/api/replication.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { config, image } from "../../support/fixtures/oci-fixtures.ts";
import { startSecuredNode } from "./secured-node.ts";

test("a grant that was revoked and given again between two reports changes the receipt, and another robot's does not", async () => {
  await using node = await startSecuredNode();
  const edge = await node.robot("shop-17", "pull shop/**");
  await node.robot("other", "pull shop/**");
  const status = { node: "shop-17", version: "1", match: "**", images: 0, behind: 0, state: "current" };
  const hashAfter = async (instance: string, ...changes: readonly string[]) => {
    for (const change of changes) expect(await node.admin.access(change)).toBe(200);
    const report = { instance: instance.repeat(16), status, answers: [], pulls: [] };
    return Parse(EDGES_API.report.response, jsonOf(await edge.api("POST", "edge-reports", report))).grantsHash;
  };

  const first = await hashAfter("0");

  expect(await hashAfter("1", "revoke other pull shop/**", "grant other pull shop/**")).toBe(first);
  expect(await hashAfter("2", "revoke shop-17 pull shop/**", "grant shop-17 pull shop/**")).not.toBe(first);
});

test("a wait is for an edge whose grant was revoked, and not for one that never had it", async () => {
  await using node = await startSecuredNode();
  await node.admin.pushManifest("shop/app", "v1", image({ config: config("a"), layers: [] }), [config("a")]);
  const grants = { all: ["shop/**"], one: ["shop/**", "ship/**"], never: ["ship/**"] };
  for (const [name, globs] of Object.entries(grants)) {
    const edge = await node.robot(name, ...globs.map((glob) => `pull ${glob}`));
    const status = { node: name, version: "1", match: "**", images: 0, behind: 0, state: "current" };
    await edge.api("POST", "edge-reports", { instance: "0".repeat(16), status, answers: [], pulls: [] });
  }
  const awaited = async () => {
    const reply = await node.admin.api("POST", "wait", {
      image: "shop/app:v1",
      regions: "all",
      level: "known",
      edges: "all",
      timeoutMs: 0,
    });
    return Parse(REPLICATION_API.wait.response, jsonOf(reply)).edges?.map(({ name, why }) => `${name}: ${why}`);
  };

  for (const name of ["all", "one"]) expect(await node.admin.access(`revoke ${name} pull shop/**`)).toBe(200);

  expect(await awaited()).toEqual(["all", "one"].map((name) => `${name}: its robot may no longer pull the image`));
});
