/** A client that uploads to a simulated node faster than the links between regions carry. */
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL, type SimCluster } from "../../support/simulated/sim-cluster.ts";

export const MIB = 1024 * 1024;
export const CHUNK_BYTES = MIB / 8;
export const repo = parseRepositoryName("app");

export type Style = "one PUT" | "one PATCH" | "several PATCHes";

/** Uploads as a client that could send 125 MiB/s. The caller lets the time pass. */
export async function uploading(
  cluster: SimCluster,
  at: Member,
  bytes: Buffer,
  style: Style = "one PUT",
): Promise<void> {
  const { uploads } = at.node.operations;
  async function* bodyOf(part: Buffer): AsyncGenerator<Uint8Array> {
    for (let offset = 0; offset < part.length; offset += CHUNK_BYTES) {
      await cluster.world.delay(1);
      yield part.subarray(offset, offset + CHUNK_BYTES);
    }
  }
  const { id } = await uploads.start(repo, "test");
  const request = { repo, id, range: undefined, signal: SIGNAL };
  if (style === "one PATCH") await uploads.append({ ...request, body: bodyOf(bytes) });
  const chunkedBytes = style === "several PATCHes" ? bytes.length : 0;
  for (let offset = 0; offset < chunkedBytes; offset += 5 * MIB) {
    const part = bytes.subarray(offset, offset + 5 * MIB);
    await uploads.append({ ...request, body: bodyOf(part), declaredBytes: part.length });
  }
  const last = style === "one PUT" ? bytes : Buffer.alloc(0);
  await uploads.finish({
    ...request,
    body: bodyOf(last),
    declaredBytes: last.length,
    digest: digestOf(bytes),
    actor: "test",
  });
}
