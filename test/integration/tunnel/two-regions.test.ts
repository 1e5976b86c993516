/** The smallest cluster without direct peer connections. `three-regions.test.ts` adds a balancer and faults. */
import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { openRegions } from "./regions.ts";

test("a region with one HTTPS address and one that only dials out pull each other's images and layers", async () => {
  await using regions = await openRegions();
  const { start, meridian, request, reached } = regions;
  const us = await start("us-1", { peers: { tunnel: true } });
  const dc = await start("dc-1", { peers: { dialOut: true }, join: [us.url] });
  await expect.poll(async () => [await reached(us), await reached(dc)]).toEqual([["dc-1"], ["us-1"]]);

  for (const [source, target] of [
    [us, dc],
    [dc, us],
  ] as const) {
    const [image, body] = [`${source.registry}/app:${source.self.node}`, randomBytes(1024 * 1024)];
    await request(`${source.url}/v2/app/blobs/uploads/?digest=${digestOf(body)}`, { method: "POST", body });
    expect(await meridian("push", `sample:${source.self.node}`, image)).toMatchObject({ exitCode: 0 });

    expect(await meridian("wait", image, "--regions", "all", "--level", "resident")).toMatchObject({ exitCode: 0 });
    expect(digestOf((await request(`${target.url}/v2/app/blobs/${digestOf(body)}`)).body)).toBe(digestOf(body));
  }
});
