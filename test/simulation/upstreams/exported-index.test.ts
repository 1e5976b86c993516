/** A cache holds only the platforms that clients have pulled, and a target wants them all. */
import { expect, test } from "vitest";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { statusAt, TO, tagsAt } from "../../support/simulated/exporting.ts";
import { cachingRegions, HUB, pull, pullPlatform } from "./caching-regions.ts";

const POLICY = { exports: [{ match: "hub/**", to: TO }] };

test("a cached index is exported with the platforms that nobody has pulled", async () => {
  const { cluster, world, eu, publishIndex, asked } = await cachingRegions(POLICY);
  const { top, amd64, arm64 } = publishIndex("1", "1.1");
  await pull(eu);
  await pullPlatform(eu, amd64);
  await world.runFor(10_000);

  expect(tagsAt(cluster)).toEqual({ "mirror/hub/app:v1": top });
  expect(asked().filter((request) => request === `manifest ${arm64}`)).toEqual([`manifest ${arm64}`]);
  expect(await statusAt(eu)).toMatchObject({ state: "current", problems: [] });
});

test("a cached index waits for an upstream that is away, and the status says so", async () => {
  const { cluster, world, upstream, eu, publishIndex } = await cachingRegions();
  const { top, amd64 } = publishIndex("1", "1.1");
  await pull(eu);
  await pullPlatform(eu, amd64);
  upstream.fault = () => new UpstreamError("unreachable", "it is down");
  await cluster.apply({ upstreams: [HUB], ...POLICY });
  await world.runFor(10_000);
  expect(tagsAt(cluster)).toEqual({});
  expect((await statusAt(eu)).problems).toMatchObject([{ message: expect.stringContaining("it is down") }]);

  upstream.fault = () => undefined;
  await world.runFor(90_000);
  expect(tagsAt(cluster)).toEqual({ "mirror/hub/app:v1": top });
});

test("a platform that the export fetches goes with its signature, also if that fails at first", async () => {
  const { cluster, world, upstream, eu, store, publishIndex } = await cachingRegions(POLICY);
  const { arm64 } = publishIndex("1", "1.1");
  const [signature, blobs] = new Signer().sign(arm64);
  store(signatureTag(arm64), signature, blobs);
  upstream.fault = ({ name }) => (name === signature.digest ? new UpstreamError("unreachable", "502") : undefined);
  await pull(eu);
  await world.runFor(10_000);
  expect((await statusAt(eu)).state).not.toBe("current");

  upstream.fault = () => undefined;
  await world.runFor(120_000);
  expect(tagsAt(cluster)).toMatchObject({ [`mirror/hub/app:${signatureTag(arm64)}`]: signature.digest });
});
