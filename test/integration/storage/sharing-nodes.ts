/** Two real nodes on one bucket of a real server. The policy places the layer on the first. */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { expect } from "vitest";
import { relativeBlobPath } from "../../../nodes/platform/blobs/blob-directories.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { eventually } from "../../support/eventually.ts";
import { noise } from "../../support/fixtures/oci-fixtures.ts";
import type { BucketServer } from "../../support/servers/bucket-server.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { manifestOf } from "../../support/simulated/sim-cluster.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const CONFIG = Buffer.from("{}");
/** The ring of eu-1 and eu-2 begins with eu-1 for this layer. */
export const LAYER = Buffer.from(noise(2 * 2 ** 20, "shared"));
export const DIGEST = digestOf(LAYER);

async function send(node: ConfiguredNode, request: string, body: Uint8Array | string, kind: string): Promise<void> {
  const [method = "", path] = request.split(" ");
  const options = { method, body: Buffer.from(body), headers: { "content-type": kind } };
  const response = await fetch(`http://${node.registry}${path}`, options);
  expect([response.ok, await response.text()]).toEqual([true, expect.any(String)]);
}

type SharingNodes = AsyncDisposable & {
  readonly owner: ConfiguredNode;
  readonly other: ConfiguredNode;
  /** The key that the layer has under the node's prefix. */
  readonly keyAt: (node: string) => string;
  /** The keys of the layer that exist. */
  readonly layerKeys: () => Promise<readonly string[]>;
  /** Pulls the layer at the other node. */
  readonly pull: (options?: RequestInit) => Promise<Response>;
};

export async function startSharingNodes(server: BucketServer, redirect = false): Promise<SharingNodes> {
  await using cleanup = new AsyncDisposableStack();
  const folder = cleanup.adopt(await temporaryFolder(), async ({ remove }) => await remove());
  const prefix = randomUUID();
  const logs: string[] = [];
  const start = async (node: string, seeds: readonly string[]) => {
    const storage = server.storage({ prefix, redirect });
    const keys = { node, cluster: "test", join: seeds, data: join(folder.path, node), storage };
    return cleanup.use(await startConfiguredNode(keys, (_, event) => void logs.push(`${node}: ${event}`)));
  };
  const owner = await start("eu-1", []);
  const other = await start("eu-2", [owner.peer]);
  await eventually(async () => logs.includes("eu-2: a neighbour keeps its blobs in the same bucket"), 60_000);

  const policy = JSON.stringify({ text: "replication: [{ match: '**', copies: 1 }]" });
  await send(owner, "PUT /api/v1/policies", policy, "application/json");
  for (const blob of [CONFIG, LAYER]) {
    await send(owner, `POST /v2/app/blobs/uploads/?digest=${digestOf(blob)}`, blob, "application/octet-stream");
  }
  await send(owner, "PUT /v2/app/manifests/v1", manifestOf([CONFIG, LAYER]), OCI_IMAGE_MANIFEST);

  const keyAt = (node: string) => `${prefix}/test/${node}/${relativeBlobPath(DIGEST)}`;
  const layerKeys = async () => (await server.keys(prefix)).filter((key) => key.includes(DIGEST.slice(-64)));
  const pull = async (options?: RequestInit) => await fetch(`http://${other.registry}/v2/app/blobs/${DIGEST}`, options);
  return Object.assign(cleanup.move(), { owner, other, keyAt, layerKeys, pull });
}
