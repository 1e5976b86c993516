/** The guide's day of a new CVE, with real Trivy, three regions, an edge and a webhook. */
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { Check } from "typebox/value";
import { expect, test } from "vitest";

import { detach } from "../../../nodes/cluster/runtime/deadline.ts";
import { type EventData, EventSchema } from "../../../shared/api/events.ts";
import { needs } from "../../support/runner/requirements.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { alpineWithMusl, installDatabase } from "../../support/security/trivy-data.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";

const CVE = "CVE-2099-7";
const GATE = { match: "prod/**", blockSeverity: "critical", fixableOnly: true } as const;
const dateIn = (days: number): string => new Date(Date.now() + days * 86_400_000).toISOString().slice(0, 10);

test(
  "a new finding is announced, served until its deadline, banned, and excepted for one service",
  needs("trivy"),
  async () => {
    const events: EventData[] = [];
    await using receiver = createServer((request, response) => {
      detach(
        json(request).then((event) => {
          if (Check(EventSchema, event)) events.push(event.data);
          return response.end();
        }),
      );
    });
    await once(receiver.listen(0, "127.0.0.1"), "listening");
    const address = receiver.address();
    const webhooks = [
      {
        name: "teams",
        url: `http://127.0.0.1:${typeof address === "object" && address?.port}`,
        events: ["image.blocked" as const],
      },
    ];
    await using cluster = await GatedCluster.create();
    const cacheDir = join(cluster.folder, "trivy");
    await installDatabase(cacheDir, {});
    const scanner = { refresh: "1s", trivy: { cacheDir, skipDbUpdate: true } };
    const eu = await cluster.add("eu", { scanner });
    const regions = [eu, await cluster.add("us"), await cluster.add("ap")];
    const follow = { url: `http://${eu.registry}` };
    await using edge = await startConfiguredNode({
      node: "shop-1",
      region: "shop",
      data: join(cluster.folder, "shop"),
      follow,
    });
    const everywhere = async (image: string) =>
      await Promise.all([...regions, edge].map(async (node) => await cluster.pull(node, image)));
    const [served, refused] = [Array(4).fill("pulled"), Array(4).fill(expect.stringContaining(CVE))];
    const said = async (line: string) => {
      const { out, err } = await cluster.type(line);
      return out + err;
    };

    await cluster.apply({ webhooks, security: [{ ...GATE, grace: "7d" }] });
    await eu.client.pushManifest("prod/api", "v1", ...alpineWithMusl("1.0.0-r0"));
    await eu.client.pushManifest("prod/mail", "v1", ...alpineWithMusl("1.1.0-r0"));
    await cluster.type(
      "in-use report prod-us --region us",
      `${eu.registry}/prod/api:v1\n${eu.registry}/prod/mail:v1\n`,
    );
    for (const image of ["prod/api:v1", "prod/mail:v1"]) {
      await expect.poll(async () => await everywhere(image)).toEqual(served);
    }

    await installDatabase(cacheDir, { [CVE]: "1.2.5-r1" });
    await expect.poll(() => events).toHaveLength(2);
    const { deadline = "" } = events.find(({ repository }) => repository === "prod/api") ?? {};
    expect(events).toMatchObject(
      events.map(() => ({ status: "grace", findings: [CVE], tags: ["v1"], pusher: expect.any(String) })),
    );
    expect(await everywhere("prod/api:v1")).toEqual(served);
    for (const { registry } of regions) {
      const { headers } = await fetch(`http://${registry}/v2/prod/api/manifests/v1`);
      expect(headers.get("warning")).toContain(`blocks this from ${deadline}`);
    }
    expect(await said(`pull ${eu.registry}/prod/api:v1 oci:${join(cluster.folder, "api")}`)).toContain(deadline);
    for (const command of ["status", "in-use"]) await expect.poll(async () => await said(command)).toContain(deadline);

    const bans = [{ vulnerability: CVE, reason: "exploited" }];
    const plan = await cluster.type("policy plan -", JSON.stringify({ security: [{ ...GATE, grace: "7d" }], bans }));
    expect(plan.out).toContain(`prod/api:v1  IN USE by prod-us: the image has ${CVE} (banned: exploited)`);
    await cluster.apply({ webhooks, security: [{ ...GATE, grace: "7d" }], bans });
    await expect.poll(async () => await everywhere("prod/mail:v1")).toEqual(refused);
    await expect.poll(() => events.filter(({ status }) => status === "blocked")).toHaveLength(2);

    const except = async (until: string) =>
      await cluster.apply({
        webhooks,
        security: [{ ...GATE, ignore: [{ id: CVE, match: "prod/mail", until }] }],
        bans,
      });
    await except(dateIn(1));
    await expect.poll(async () => await everywhere("prod/mail:v1")).toEqual(served);
    expect(await everywhere("prod/api:v1")).toEqual(refused);
    await expect.poll(async () => await said("status")).toContain(`the exception for ${CVE} ends after ${dateIn(1)}`);
    expect(await said("status")).toContain(`the ban of ${CVE} is lifted for prod/mail`);
    await except(dateIn(-1));
    await expect.poll(async () => await everywhere("prod/mail:v1")).toEqual(refused);
  },
);
