/**
 * A push that makes a node change its disk in every way that a client can cause: a blob in one piece, one in chunks,
 * one that exists already, an upload that is cancelled, a manifest with a tag, the tag moved, and a delete of each.
 * Always sends the same requests in the same order; only names and bytes differ with `name`.
 */
import { BLOB_INLINE_BYTES_MAX } from "../../../../shared/limits.ts";
import { locationOf, type RegistryClient, type Reply } from "../../clients/registry-client.ts";
import { config, digestOf, image, layer, noise } from "../../fixtures/oci-fixtures.ts";
import type { Attempt, Oracle } from "./oracle.ts";
import { PRESENT, register } from "./workload.ts";

/** More than the node buffers in memory, so that its thread pool writes each chunk to the disk. */
const CHUNK_BYTES = 120_000;
const CHUNKS = 3;

/** A request and the status of its answer; 0 when there was none. */
export type Answered = { readonly request: string; readonly status: number };

export function isTaken({ status }: Pick<Answered, "status">): boolean {
  return status >= 200 && status < 300;
}

/** Accepted, or clearly refused: with 503, or with 400 for a manifest whose blobs were refused before. */
export function isClear({ request, status }: Answered): boolean {
  if (request === "put-manifest" && status === 400) return true;
  return isTaken({ status }) || status === 503;
}

export class CanonicalPush {
  readonly #client: RegistryClient;
  readonly #oracle: Oracle;
  readonly #name: string;
  readonly #repo: string;
  readonly #answers: Answered[] = [];
  #before: (asked: number) => Promise<void> = async () => undefined;

  constructor(client: RegistryClient, oracle: Oracle, name: string) {
    this.#client = client;
    this.#oracle = oracle;
    this.#name = name;
    this.#repo = `sweep/${name}`;
  }

  /** Goes on to the end, whatever the answers are. Before each request, tells `before` how many there have been. */
  async run(before: (asked: number) => Promise<void> = async () => undefined): Promise<readonly Answered[]> {
    this.#before = before;
    const parts = { config: config(this.#name), layer: layer(this.#name, CHUNK_BYTES * CHUNKS) };
    // Too large for a row of the store, so it becomes a file.
    const loose = noise(BLOB_INLINE_BYTES_MAX + 1, `${this.#name}-loose`);
    const first = image({ config: parts.config, layers: [parts.layer] });
    const second = image({ config: parts.config, layers: [parts.layer], fields: { annotations: { second: "yes" } } });
    const tag = register.tag(this.#repo, "v1");

    await this.#pushBlob(parts.config.bytes);
    await this.#pushInChunks(parts.layer.bytes);
    await this.#pushBlob(loose);
    // Pushed again, although the blob exists.
    await this.#pushBlob(parts.config.bytes);
    await this.#cancelUpload(loose);
    for (const manifest of [first, second]) {
      const { digest } = manifest;
      await this.#write(
        "put-manifest",
        [this.#begin(register.manifest(this.#repo, digest), PRESENT), this.#begin(tag, digest)],
        async () => await this.#client.putManifest(this.#repo, "v1", manifest),
      );
    }
    // If the tag may still name the first manifest, deleting that manifest deletes the tag, too.
    if (this.#oracle.certain(tag) !== second.digest) this.#begin(tag, undefined);
    await this.#delete("manifests", first.digest, register.manifest(this.#repo, first.digest));
    await this.#delete("blobs", digestOf(loose), register.blob(this.#repo, digestOf(loose)));
    await this.#delete("manifests", "v1", tag);
    return this.#answers;
  }

  async #pushBlob(bytes: Buffer): Promise<void> {
    const location = await this.#startUpload();
    if (location !== undefined) await this.#finish(location, bytes, bytes);
  }

  async #pushInChunks(bytes: Buffer): Promise<void> {
    let location = await this.#startUpload();
    for (let at = 0; location !== undefined && at < bytes.length - CHUNK_BYTES; at += CHUNK_BYTES) {
      const to = location;
      const chunk = bytes.subarray(at, at + CHUNK_BYTES);
      const reply = await this.#ask("patch-upload", async () => await this.#client.sendChunk(to, at, chunk));
      location = reply?.status === 202 ? locationOf(reply) : undefined;
    }
    if (location !== undefined) await this.#finish(location, bytes, bytes.subarray(-CHUNK_BYTES));
  }

  async #startUpload(): Promise<string | undefined> {
    const path = `/v2/${this.#repo}/blobs/uploads/`;
    const reply = await this.#ask("start-upload", async () => await this.#client.post(path));
    return reply?.status === 202 ? locationOf(reply) : undefined;
  }

  /** Cancels an upload after some bytes, whose file the node must then delete. */
  async #cancelUpload(bytes: Buffer): Promise<void> {
    const location = await this.#startUpload();
    if (location === undefined) return;
    const patched = await this.#ask("patch-upload", async () => await this.#client.sendChunk(location, 0, bytes));
    if (patched?.status !== 202) return;
    await this.#ask("cancel-upload", async () => await this.#client.delete(locationOf(patched)));
  }

  async #finish(location: string, bytes: Buffer, rest: Buffer): Promise<void> {
    const digest = digestOf(bytes);
    const attempt = this.#begin(register.blob(this.#repo, digest), PRESENT);
    await this.#write("finish-upload", [attempt], async () => {
      return await this.#client.finishUpload(location, digest, { body: rest });
    });
  }

  async #delete(kind: "manifests" | "blobs", reference: string, name: string): Promise<void> {
    if (this.#oracle.allowed(name).includes(undefined)) return;
    await this.#write(`delete-${kind}`, [this.#begin(name, undefined)], async () => {
      return await this.#client.delete(`/v2/${this.#repo}/${kind}/${reference}`);
    });
  }

  #begin(name: string, value: string | undefined): Attempt {
    return this.#oracle.begin(name, value);
  }

  async #write(request: string, attempts: readonly Attempt[], send: () => Promise<Reply>): Promise<void> {
    const reply = await this.#ask(request, send);
    if (reply === undefined || reply.status >= 500) return;
    for (const attempt of attempts) {
      if (reply.status < 300) this.#oracle.acknowledge(attempt);
      else this.#oracle.refuse(attempt);
    }
  }

  async #ask(request: string, send: () => Promise<Reply>): Promise<Reply | undefined> {
    await this.#before(this.#answers.length);
    try {
      const reply = await send();
      this.#answers.push({ request, status: reply.status });
      return reply;
    } catch {
      // The process is dead, or about to be.
      this.#answers.push({ request, status: 0 });
      return undefined;
    }
  }
}
