import { expect, test } from "vitest";
import { STALENESS_WARNING_MS } from "../../../../nodes/http/request/meridian-headers.ts";
import { systemClock } from "../../../../nodes/platform/system/system-clock.ts";
import type { PeerLink, PublisherFrame } from "../../../../nodes/ports/peers.ts";
import { VersionVector } from "../../../../shared/crdt/version-vector.ts";
import { OCI_IMAGE_INDEX } from "../../../../shared/oci/media-types.ts";
import { eventually } from "../../../support/eventually.ts";
import { linkTo } from "../../../support/fixtures/rpc-fixture.ts";
import { type ListeningNode, listen } from "../listening-node.ts";

/** A peer that says once that it has written nothing, and is silent from then on. */
function fallingSilent({ node }: ListeningNode): PeerLink {
  let isHeard = false;
  const frames = async function* frames(signal: AbortSignal): AsyncGenerator<PublisherFrame, void> {
    const at = { closedAgoMs: 0, sentMs: undefined };
    if (!isHeard) yield { kind: "heads", held: new VersionVector(), chains: new Map(), ...at };
    isHeard = true;
    const { promise, resolve } = Promise.withResolvers<undefined>();
    signal.addEventListener("abort", () => resolve(undefined), { once: true });
    await promise;
  };
  return linkTo({
    ...node.peerService(node.self),
    replicate: (_, signal) => frames(signal),
  });
}

/** Two nodes, of which `us` has a tag and hears nothing more from `eu`. `pass` lets time go by there. */
async function outOfTouch(): Promise<AsyncDisposable & { readonly url: string; readonly pass: (ms: number) => void }> {
  let laterMs = 0;
  const clock = { wallMs: systemClock.wallMs, monotonicMs: () => systemClock.monotonicMs() + laterMs };
  await using nodes = new AsyncDisposableStack();
  const eu = nodes.use(await listen());
  const us = nodes.use(await listen({ name: "us-1", peer: fallingSilent(eu), clock }));
  const url = `http://127.0.0.1:${us.port}/v2/shop/app/manifests/v1`;
  const body = JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests: [] });
  await fetch(url, { method: "PUT", headers: { "content-type": OCI_IMAGE_INDEX }, body });
  await eventually(async () => (await fetch(url)).headers.get("warning") === null);
  return Object.assign(nodes.move(), { url, pass: (ms: number) => void (laterMs += ms) });
}

test("a read that limits its staleness is refused once the node can't vouch for that any more", async () => {
  await using us = await outOfTouch();
  const headers = { "Meridian-Max-Staleness-Ms": "60000" };

  const soon = await fetch(us.url, { headers });
  us.pass(60_000);
  const late = await fetch(us.url, { headers });

  expect([soon.status, late.status, late.headers.has("retry-after")]).toEqual([200, 503, true]);
});

test("a read of a tag reports how stale its answer may be, and warns when that is more than half a minute", async () => {
  await using us = await outOfTouch();

  const soon = await fetch(us.url);
  us.pass(STALENESS_WARNING_MS);
  const late = await fetch(us.url);

  expect(Number(soon.headers.get("meridian-staleness-ms"))).toBeLessThanOrEqual(STALENESS_WARNING_MS);
  expect(soon.headers.get("warning")).toBeNull();
  expect(Number(late.headers.get("meridian-staleness-ms"))).toBeGreaterThan(STALENESS_WARNING_MS);
  expect(late.headers.get("warning")).toBe(
    '299 - "this may be stale: changes from parts of the cluster may not have arrived"',
  );
});

test.each(["GET", "HEAD"])("a %s of an unknown tag reports how stale that answer may be", async (method) => {
  await using us = await outOfTouch();
  us.pass(STALENESS_WARNING_MS);

  const { status, headers } = await fetch(`${us.url}-unknown`, { method });

  expect([status, headers.has("warning")]).toEqual([404, true]);
  expect(Number(headers.get("meridian-staleness-ms"))).toBeGreaterThan(STALENESS_WARNING_MS);
});
