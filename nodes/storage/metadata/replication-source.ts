/** Serves this node's metadata to peers: ops, catch-up sessions, and whole registers. */

import type { Origin } from "../../../shared/cluster/identity.ts";
import { encodeChange, inlineContent } from "../../../shared/crdt/change.ts";
import type { Author, Register, RegisterKey } from "../../../shared/crdt/register.ts";
import type { Dot, VersionVector } from "../../../shared/crdt/version-vector.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import type { Kv } from "../../ports/kv.ts";
import type { OpBatch, PullFrame } from "../../ports/peers.ts";
import type { MetadataReader } from "../reader/metadata-reader.ts";
import { scanMissing, sessionOf } from "../replication/catch-up.ts";
import { chainAt, readBatch } from "../replication/op-log.ts";
import { closeScans } from "../rows/close-scans.ts";
import type { Row, Store } from "../rows/view.ts";
import { StoredView } from "../rows/view.ts";
import * as keys from "../schema/keys.ts";
import { registerIn } from "../schema/rows.ts";
import type { GroupCommit } from "../writer/group-commit.ts";
import { lookUp } from "./lookup.ts";

export type RegisterRow = { readonly key: RegisterKey; readonly register: Register };

export type WantedContent = { readonly digest: Digest; readonly authors: readonly Author[] };

type ReplicationSourceDeps = {
  readonly kv: Kv;
  readonly stored: Store;
  readonly reader: MetadataReader;
  readonly writer: GroupCommit;
};

export class ReplicationSource {
  readonly #deps: ReplicationSourceDeps;

  constructor(deps: ReplicationSourceDeps) {
    this.#deps = deps;
  }

  /** Returns the hash chain after an earlier op; empty when it is not known here. */
  async chainAt(dot: Dot): Promise<Uint8Array> {
    return await chainAt(this.#deps.stored, dot);
  }

  /** Returns the next ops of `origin` from `seq` on; `undefined` when there are none yet, or they were trimmed. */
  async opsFrom(origin: Origin, seq: number): Promise<OpBatch | undefined> {
    return await readBatch(this.#deps.stored, origin, seq);
  }

  /**
   * Yields everything that this node has beyond `have`: ops if the log still has them, otherwise current register
   * state, and last the end frame, which lets the caller advance its version vector. All frames come from one snapshot.
   */
  async *missing(have: VersionVector): AsyncGenerator<PullFrame, void> {
    const scans = await this.#deps.writer.runReadOnly(async () => await scanMissing(this.#deps.stored, have));
    // Bypasses the row cache: each register is read once, and the cache lookups would be a tenth of the work.
    yield* sessionOf({ stored: new StoredView(this.#deps.kv), reader: this.#deps.reader }, scans, have);
  }

  /** Encodes the registers of a tag or digest, with the manifests' bytes, for a peer that is missing them. */
  async lookup(repo: RepositoryName, reference: Reference): Promise<readonly Uint8Array[]> {
    return await lookUp(this.#deps.reader, repo, reference);
  }

  /** Lists the linked manifests whose bytes have not replicated here yet, with their authors. */
  async wantedContents(): Promise<readonly WantedContent[]> {
    const wanted = new Map<Digest, Author[]>();
    for await (const { key } of this.#deps.stored.rows(keys.MANIFEST_WAITS.all)) {
      const digest = keys.digestPart(key, 0);
      const waiter = keys.waiterOf(key);
      // A tag waits for a manifest that is not linked yet. The linking op will carry the bytes or identify their holder.
      if (waiter.kind === "tags" || (await this.#deps.reader.contentRow(digest)) !== undefined) continue;
      const authors = wanted.get(digest) ?? [];
      wanted.set(digest, authors);
      if (waiter.kind === "repository") {
        const { versions } = await this.#deps.reader.register({ kind: "manifest", repo: waiter.repo, digest });
        authors.push(...versions.map(({ author }) => author));
      }
    }
    return [...wanted].map(([digest, authors]) => ({ digest, authors }));
  }

  /** Reads a snapshot of all registers. `onSnapshot` is called at the moment it is taken, between two batches. */
  async registers(onSnapshot: () => void = () => {}): Promise<AsyncIterable<RegisterRow>> {
    return await this.#deps.writer.runReadOnly(async () => {
      onSnapshot();
      const scans = keys.allRegisters().map((span) => this.#deps.stored.rows(span));
      return await Promise.resolve(registersIn(scans));
    });
  }

  /** Encodes a whole register for a peer. Small manifests are inlined. */
  async changeOf({ key, register }: RegisterRow): Promise<Uint8Array> {
    const content = key.kind === "manifest" ? await this.#deps.reader.content(key.digest) : undefined;
    return encodeChange({ key, register, content: inlineContent(content) });
  }
}

async function* registersIn(scans: readonly AsyncIterable<Row>[]): AsyncGenerator<RegisterRow> {
  try {
    for (const rows of scans) {
      for await (const { key: row, value } of rows) {
        const key = keys.registerOfRow(row);
        yield { key, register: registerIn(key, value) };
      }
    }
  } finally {
    await closeScans(scans);
  }
}
