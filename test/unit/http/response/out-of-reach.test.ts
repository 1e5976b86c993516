import { expect, test } from "vitest";
import type { PeerLink, PublisherFrame } from "../../../../nodes/ports/peers.ts";
import { decodeChange, encodeChange } from "../../../../shared/crdt/change.ts";
import { OCI_IMAGE_INDEX } from "../../../../shared/oci/media-types.ts";
import { eventually } from "../../../support/eventually.ts";
import { linkTo } from "../../../support/fixtures/rpc-fixture.ts";
import { type ListeningNode, listen } from "../listening-node.ts";

async function* nothing(): AsyncGenerator<PublisherFrame, void> {}

/** A peer that tells what it knows of a manifest, but never gives the bytes. */
function keepingBytes({ node }: ListeningNode): PeerLink {
  const calls = node.peerService(node.self);
  return linkTo({
    ...calls,
    lookup: async (repo, reference, signal) =>
      (await calls.lookup(repo, reference, signal)).map((change) =>
        encodeChange({ ...decodeChange(change), content: undefined }),
      ),
    replicate: nothing,
    have: async () => await Promise.resolve([]),
    readBlob: () => {
      throw new Error("out of reach");
    },
  });
}

test("a manifest that is known but whose bytes cannot be reached is 503 to a GET, and 404 with a warning to a HEAD", async () => {
  await using eu = await listen();
  await using us = await listen({ name: "us-1", peer: keepingBytes(eu) });
  const path = "/v2/shop/app/manifests/v1";
  const body = JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests: [] });
  const put = await fetch(`http://127.0.0.1:${eu.port}${path}`, {
    method: "PUT",
    headers: { "content-type": OCI_IMAGE_INDEX },
    body,
  });
  await eventually(async () => us.node.operations.findNodesAhead(undefined).length === 1);

  const url = `http://127.0.0.1:${us.port}${path}`;
  const got = await fetch(url);
  const head = await fetch(url, { method: "HEAD" });
  const headers = { "meridian-min-version": put.headers.get("meridian-version") ?? "" };
  const seen = await fetch(url.replace("v1", put.headers.get("docker-content-digest") ?? ""), {
    method: "HEAD",
    headers,
  });
  const unknown = await fetch(`http://127.0.0.1:${us.port}/v2/shop/app/manifests/v2`, { method: "HEAD" });

  expect([got.status, got.headers.get("retry-after")]).toEqual([503, "5"]);
  expect([head.status, head.headers.get("warning")]).toEqual([404, expect.stringMatching(/^299 - "known here, /)]);
  // A client that has pushed or seen it is not about to push it, so it gets no 404.
  expect(seen.status).toBe(503);
  expect([unknown.status, unknown.headers.get("warning")]).toEqual([
    404,
    '299 - "this may be stale: changes from parts of the cluster may not have arrived"',
  ]);
});
