/** A client that uploads to one simulated node request by request, and states no length. */
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, SIGNAL, type SimCluster } from "../../support/simulated/sim-cluster.ts";

export const MB = 1_000_000;
const CHUNK_BYTES = 250_000;
const actor = "ada";

export function layer(name: string, megabytes: number): Buffer {
  return Buffer.alloc(megabytes * MB, `${name} `);
}

/** Lets others fill the disk until `bytes` are free. */
export function leaveFree({ disk, storageFaults }: Member, bytes: number): void {
  storageFaults.takenBytes += disk.reserve.freeBytes() - bytes;
}

export async function stagedBytes(member: Member): Promise<number> {
  return (await member.run(async () => await member.disk.staged())).reduce((sum, { size }) => sum + size, 0);
}

export class Uploader {
  /** The least free space that the node had after any chunk. */
  freeBytesMin = Number.POSITIVE_INFINITY;
  readonly #cluster: SimCluster;
  readonly #member: Member;
  readonly #repo: RepositoryName;

  constructor(cluster: SimCluster, node: string, repo: string) {
    this.#cluster = cluster;
    this.#member = cluster.at(node);
    this.#repo = parseRepositoryName(repo);
  }

  /** Opens a session and sends `bytes`. Like the other methods, it leaves it to the caller to let the time pass. */
  async begin(bytes: Buffer, chunkMs = 1): Promise<string> {
    const { id } = await this.#member.node.operations.uploads.start(this.#repo, actor);
    await this.append(id, bytes, chunkMs);
    return id;
  }

  async append(id: string, bytes: Buffer, chunkMs = 1): Promise<void> {
    const body = this.#chunksOf(bytes, chunkMs);
    await this.#member.node.operations.uploads.append({ repo: this.#repo, id, body, range: undefined, signal: SIGNAL });
  }

  async finish(id: string, blob: Buffer): Promise<void> {
    const request = { repo: this.#repo, id, range: undefined, signal: SIGNAL, actor, digest: digestOf(blob) };
    await this.#member.node.operations.uploads.finish({ ...request, body: this.#chunksOf(Buffer.alloc(0), 0) });
  }

  /** Names the digest last, as Docker does. */
  async inChunks(blob: Buffer, chunkMs = 1): Promise<void> {
    await this.finish(await this.begin(blob, chunkMs), blob);
  }

  async whole(blob: Buffer, declaredBytes?: number, chunkMs = 1): Promise<void> {
    const body = this.#chunksOf(blob, chunkMs);
    const request = { repo: this.#repo, digest: digestOf(blob), body, declaredBytes, actor };
    await this.#member.node.operations.pushBlob(request, SIGNAL);
  }

  /** Declares a size, and sends nothing until `ended`. Then it sends a byte that does not match the digest. */
  async stalled(declaredBytes: number, ended: Promise<unknown>): Promise<void> {
    async function* silence(): AsyncGenerator<Uint8Array> {
      await ended;
      yield Buffer.from("?");
    }
    const request = { repo: this.#repo, digest: digestOf(Buffer.from("!")), body: silence(), declaredBytes, actor };
    await this.#member.node.operations.pushBlob(request, SIGNAL);
  }

  async *#chunksOf(bytes: Buffer, chunkMs: number): AsyncGenerator<Uint8Array> {
    const timers = new SimTimers(this.#cluster.world);
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
      await timers.sleep(chunkMs, SIGNAL);
      yield bytes.subarray(at, at + CHUNK_BYTES);
      this.freeBytesMin = Math.min(this.freeBytesMin, this.#member.disk.reserve.freeBytes());
    }
  }
}
