import { once } from "node:events";
import { createServer } from "node:http";
import { describe, expect, test } from "vitest";
import type { PeerLink, PublisherFrame } from "../../../../nodes/ports/peers.ts";
import { VersionVector } from "../../../../shared/crdt/version-vector.ts";
import { OCI_IMAGE_INDEX } from "../../../../shared/oci/media-types.ts";
import { eventually } from "../../../support/eventually.ts";
import { linkTo } from "../../../support/fixtures/rpc-fixture.ts";
import { serveTls } from "../../../support/fixtures/tls-server.ts";
import { startScriptedServer } from "../../../support/servers/scripted-server.ts";
import { type ListeningNode, listen } from "../listening-node.ts";

const BODY = JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests: [] });
const HELD_BYTES_MAX = 1_000_000;

/** A stream that stays open and brings nothing. */
function nothing(signal: AbortSignal): AsyncIterable<PublisherFrame> {
  const ended = Promise.withResolvers<IteratorResult<PublisherFrame, void>>();
  signal.addEventListener("abort", () => ended.resolve({ done: true, value: undefined }), { once: true });
  return { [Symbol.asyncIterator]: () => ({ next: async () => await ended.promise }) };
}

/** A link to a node that serves clients at `registry` and greets `us-1`, but tells it nothing of what it holds. */
function tellingNothing(ahead: ListeningNode, registry: string): PeerLink {
  const advertise = { registry, peer: "peer:7000" };
  return linkTo({
    handshake: async () => await Promise.resolve({ ...ahead.node.self, advertise }),
    report: async (signal) => ({
      ...(await ahead.node.peerService(ahead.node.self).report(signal)),
      held: new VersionVector(),
    }),
    replicate: (_, signal) => nothing(signal),
    lookup: async () => await Promise.resolve([]),
  });
}

async function behind(ahead: ListeningNode, registry = `http://127.0.0.1:${ahead.port}`): Promise<ListeningNode> {
  const node = await listen({
    name: "us-1",
    peer: tellingNothing(ahead, registry),
    heldBytesMax: HELD_BYTES_MAX,
    tunables: { versionWaitMsMax: 20 },
  });
  await eventually(async () => node.node.operations.findNodesAhead(undefined).length === 1);
  return node;
}

async function pushed({ port }: ListeningNode, body = BODY): Promise<string> {
  const answer = await fetch(`http://127.0.0.1:${port}/v2/shop/app/manifests/v1`, {
    method: "PUT",
    headers: { "content-type": OCI_IMAGE_INDEX },
    body,
  });
  return answer.headers.get("meridian-version") ?? "";
}

async function read(node: ListeningNode, path: string, headers: Record<string, string>): Promise<Response> {
  return await fetch(`http://127.0.0.1:${node.port}/v2/shop/app/${path}`, { headers });
}

describe("a read that requires a version which this node does not get in time", () => {
  test("is answered by the node that wrote it: manifests, and lists as well", async () => {
    await using eu = await listen();
    await using us = await behind(eu);
    const seen = { "meridian-min-version": await pushed(eu) };

    const [manifest, tags] = await Promise.all([read(us, "manifests/v1", seen), read(us, "tags/list", seen)]);

    expect(manifest.status).toBe(200);
    expect(await manifest.text()).toBe(BODY);
    expect([manifest.headers.get("meridian-version"), manifest.headers.get("meridian-source")]).toEqual([
      seen["meridian-min-version"],
      "peer:eu",
    ]);
    expect(await tags.json()).toEqual({ name: "shop/app", tags: ["v1"] });
    expect(us.telemetry.read("meridian_reads_forwarded_total", { result: "answered" })).toBe(2);
  });

  test("goes on under the cluster's name of an upstream's repository, and comes back under the client's", async () => {
    await using eu = await listen();
    const headers = { "meridian-node": "eu-1", link: '</v2/quay/shop/app/tags/list?last=a>; rel="next"' };
    await using peer = await startScriptedServer(() => ({ headers, json: {} }));
    await using us = await behind(eu, `http://${peer.host}`);
    const body = JSON.stringify({ text: `upstreams: [{ prefix: quay, url: "http://${peer.host}" }]` });
    // It answers only when it has given up waiting for the peer.
    const applied = fetch(`http://127.0.0.1:${us.port}/api/v1/policies`, { method: "PUT", body });
    await eventually(async () => us.node.operations.policy.current().upstreams.length > 0);

    const answer = await read(us, "tags/list?ns=quay&n=1", { "meridian-min-version": await pushed(eu) });

    expect(peer.received.map(({ url }) => url.pathname + url.search)).toEqual(["/v2/quay/shop/app/tags/list?n=1"]);
    expect(answer.headers.get("link")).toBe('</v2/shop/app/tags/list?last=a&ns=quay>; rel="next"');
    await applied;
  });

  test("is 503 if the answer outgrows the memory for large answers while it arrives", async () => {
    await using eu = await listen();
    await using us = await behind(eu);
    const seen = { "meridian-min-version": await pushed(eu, BODY.padEnd(2 * HELD_BYTES_MAX)) };

    expect((await read(us, "manifests/v1", seen)).status).toBe(503);
  });

  test("is 503 with when to retry if no node answers, and if it was forwarded already", async () => {
    await using eu = await listen();
    await using us = await behind(eu);
    const seen = { "meridian-min-version": await pushed(eu) };
    const passedOn = read(us, "manifests/v1", { ...seen, "meridian-forwarded-by": "ap-1" });
    await eu.http.stop();

    const answers = [await read(us, "manifests/v1", seen), await passedOn];

    expect(answers.map(({ status, headers }) => [status, headers.get("retry-after")])).toEqual([
      [503, "1"],
      [503, "1"],
    ]);
    expect(us.telemetry.read("meridian_reads_forwarded_total", { result: "unavailable" })).toBe(1);
  });

  test("is not answered with what a third server says (Harbor CVE-2020-13788, CVE-2026-111590; Dragonfly CVE-2025-59345, -59353)", async () => {
    await using eu = await listen();
    await using internal = createServer((_, response) => response.end("a secret")).listen(0, "127.0.0.1");
    await once(internal, "listening");
    const address = internal.address();
    await using us = await behind(eu, `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`);

    const answer = await read(us, "manifests/v1", { "meridian-min-version": await pushed(eu) });

    expect([answer.status, await answer.text()]).toEqual([503, expect.not.stringContaining("a secret")]);
  });

  test("is challenged with this node's token endpoint, which is the one that the client can reach", async () => {
    await using eu = await listen();
    const challenge = (host: string): string => `Bearer realm="http://${host}/token",error="insufficient_scope"`;
    const headers = { "meridian-node": "eu-1", "www-authenticate": challenge("peer:7000") };
    await using peer = createServer((_, response) => response.writeHead(401, headers).end()).listen(0, "127.0.0.1");
    await once(peer, "listening");
    const address = peer.address();
    await using us = await behind(eu, `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`);

    const answer = await read(us, "manifests/v1", { "meridian-min-version": await pushed(eu) });

    expect(answer.headers.get("www-authenticate")).toBe(challenge(`127.0.0.1:${us.port}`));
  });

  test("is not forwarded to a server whose certificate is not trusted (zot TLS-1)", async () => {
    await using eu = await listen();
    await using impostor = await serveTls();
    await using us = await behind(eu, impostor.url.origin);

    const answer = await read(us, "manifests/v1", { "meridian-min-version": await pushed(eu) });

    expect(answer.status).toBe(503);
    expect(impostor.asked).toEqual([]);
  });
});
