import { expect, onTestFinished, test } from "vitest";
import { LinkDirection } from "../../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../../cluster-sim/lab/link-proxy.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import type { ConfiguredNode } from "../../support/servers/configured-node.ts";
import { startRoundRobin } from "../../support/servers/round-robin.ts";

test("behind a load balancer, the gate judges the signature that promote has just copied", async () => {
  await using cluster = await GatedCluster.create();
  const wire = new LinkDirection();
  const seeds: string[] = [];
  const add = async (region: string) => {
    const port = await reservedPort();
    const link = await LinkProxy.listen({ target: { host: "127.0.0.1", port }, upstream: wire, downstream: wire });
    onTestFinished(async () => await link.close());
    const listen = { registry: "127.0.0.1:0", peer: `127.0.0.1:${port}`, ops: "127.0.0.1:0" };
    const node = await cluster.add(region, { listen, advertise: { peer: link.address }, join: [...seeds] });
    seeds.push(link.address);
    return node;
  };
  const [eu, us] = [await add("eu"), await add("us")];
  // Lookups at a source in the same cluster would take long enough for the signature to replicate.
  const source = await cluster.add("ap", { join: [] });
  const signer = new Signer();
  const [build, parts] = alpineWithMusl("build");
  await cluster.apply({ security: [{ match: "prod", signedBy: [signer.publicKey] }] });
  await source.client.pushManifest("staging", "v1", build, parts);
  await source.client.pushManifest("staging", signatureTag(build.digest), ...signer.sign(build.digest));
  await expect.poll(async () => (await cluster.type(`policy show --server ${us.registry}`)).out).toContain("signedBy");
  await using balancer = await startRoundRobin([eu.registry, us.registry]);
  wire.poison({ latency: { latencyMs: 350, jitterMs: 0 } });

  const { exitCode, err } = await cluster.type(`promote ${source.registry}/staging:v1 ${balancer.address}/prod:v1`);

  wire.heal();
  expect({ exitCode, err }).toEqual({ exitCode: 0, err: expect.stringContaining("referrers: 1 copied") });
}, 120_000);

test("between two addresses of one cluster, promote sends no layer, and to another cluster it sends all", async () => {
  await using cluster = await GatedCluster.create();
  const [eu, us, apart] = [await cluster.add("eu"), await cluster.add("us"), await cluster.add("ap", { join: [] })];
  const [build, parts] = alpineWithMusl("build");
  await eu.client.pushManifest("staging", "v1", build, parts);
  await expect.poll(async () => (await us.client.getManifest("staging", "v1")).status).toBe(200);
  const arrivalsAt = async ({ registry }: ConfiguredNode) => {
    const { err } = await cluster.type(`promote ${eu.registry}/staging:v1 ${registry}/prod:v1`);
    return err.match(/\b(?:mounted|sent)\b/g);
  };

  expect(await arrivalsAt(us)).toEqual(["mounted", "mounted"]);
  expect(await arrivalsAt(apart)).toEqual(["sent", "sent"]);
  expect([await cluster.pull(us, "prod:v1"), await cluster.pull(apart, "prod:v1")]).toEqual(["pulled", "pulled"]);
});
