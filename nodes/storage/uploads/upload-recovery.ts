/**
 * A session outlives the process. Before its first byte is acknowledged it is only a signed id (`upload-ids.ts`), and
 * opening it writes nothing. From then on it is persisted. Its bytes are in the staging area and are not synced before
 * they are committed. So after a crash the offset is what the disk has kept, and after a power failure some of that may
 * be wrong. The final digest check catches that.
 */
import { LRUCache } from "lru-cache";
import { UPLOAD_EMPTY_IDLE_MS_MAX, UPLOAD_IDLE_MS_MAX, UPLOAD_SESSIONS_MAX } from "../../../shared/limits.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Staging, StagingArea } from "../../ports/staging.ts";
import { isAbandoned } from "../blobs/staging-names.ts";
import type { AgeClock } from "../expiry/age-clock.ts";
import type { Metadata } from "../metadata/metadata.ts";
import { UPLOAD_SECRET_BYTES, UploadIds } from "./upload-ids.ts";
import { stagingNameOf, type UploadSession, type UploadSessions } from "./upload-sessions.ts";

export type UploadRecoveryDeps = Pick<Ports, "clock" | "random" | "telemetry"> & {
  readonly disk: StagingArea;
  readonly blobs: { readonly ageClock: AgeClock };
  readonly metadata: Metadata;
};

/** Finds the sessions and the staged bytes of earlier processes, and issues ids that later ones will accept. */
export class UploadRecovery {
  readonly #deps: UploadRecoveryDeps;
  readonly #sessions: UploadSessions;
  /** Sessions of earlier boots that were resumed from their id alone, so that an ended one is not resumed again. */
  readonly #resumed = new LRUCache<string, true>({ maxSize: UPLOAD_SESSIONS_MAX, sizeCalculation: () => 1 });
  #ids: UploadIds | undefined;
  #loading: Promise<void> | undefined;
  /** Settles when the sweep has removed its current file. */
  #pendingRemoval: Promise<void> = Promise.resolve();

  constructor(deps: UploadRecoveryDeps, sessions: UploadSessions) {
    this.#deps = deps;
    this.#sessions = sessions;
  }

  async ids(actor: string): Promise<UploadIds> {
    this.#ids ??= new UploadIds(await this.#mintSecret(actor), this.#deps.metadata.self.node);
    return this.#ids;
  }

  /** Resumes a session of an earlier boot that was never persisted, so none of its bytes was acknowledged. */
  resume(repo: RepositoryName, id: string): UploadSession | undefined {
    const { clock, metadata } = this.#deps;
    const claim = this.#ids?.claimOf(repo, id);
    const isEarlier = claim !== undefined && claim.boot < metadata.self.boot;
    if (!isEarlier || this.#resumed.get(id) !== undefined) return undefined;
    const idleMs = this.#idleMs(claim.startedMs, UPLOAD_EMPTY_IDLE_MS_MAX);
    if (idleMs > UPLOAD_EMPTY_IDLE_MS_MAX) return undefined;
    this.#sessions.expectCapacity(undefined);
    this.#resumed.set(id, true);
    const { startedMs } = claim;
    const row = { id, repo, startedMs, touchedMs: startedMs };
    const session = this.#sessions.add(row, { offset: 0, idleSinceMs: clock.monotonicMs() - idleMs });
    session.mayHaveFile = true;
    return session;
  }

  /** Opens the session's staging file, if it may have one that is not open. */
  async reopen({ row, mayHaveFile }: UploadSession): Promise<Staging | undefined> {
    if (!mayHaveFile) return undefined;
    // The sweep may be removing this very file, if the session was resumed just after the sweep checked it.
    await this.#pendingRemoval;
    return await this.#deps.disk.resume(stagingNameOf(row.id));
  }

  /** Frees staged bytes that belong to no session. */
  async freeAbandoned(): Promise<void> {
    const { disk, metadata, telemetry } = this.#deps;
    for (const { name, size } of await disk.staged()) {
      // Checked for each file, because a client may have resumed its upload meanwhile.
      if (!isAbandoned(name, metadata.self, this.#sessions.stagingNames)) continue;
      const freeing = disk.resume(name).then(async (staging) => await staging?.discard());
      // Waiters only need to know that the removal has ended.
      this.#pendingRemoval = freeing.catch(() => undefined);
      await freeing;
      telemetry.log("info", "removed the bytes of an abandoned upload", { name, size });
    }
  }

  /** Loads the persisted sessions and the signing secret, once. After a failure, the next caller tries again. */
  async load(): Promise<void> {
    this.#loading ??= this.#loadRows().catch((cause: unknown) => {
      this.#loading = undefined;
      throw cause;
    });
    await this.#loading;
  }

  async #loadRows(): Promise<void> {
    const { clock, disk, metadata, telemetry } = this.#deps;
    const sizes = new Map((await disk.staged()).map(({ name, size }) => [name, size]));
    const onDamaged = (error: Error): void => {
      telemetry.count("meridian_storage_errors_total", { operation: "read-upload" });
      telemetry.log("error", "an upload's record is damaged: the upload is lost", { error });
    };
    for await (const row of metadata.reader.nodeState.uploads(onDamaged)) {
      const offset = sizes.get(stagingNameOf(row.id)) ?? 0;
      const idleMs = this.#idleMs(row.touchedMs, offset === 0 ? UPLOAD_EMPTY_IDLE_MS_MAX : UPLOAD_IDLE_MS_MAX);
      const session = this.#sessions.add(row, { offset, idleSinceMs: clock.monotonicMs() - idleMs });
      session.isRecorded = session.mayHaveFile = true;
    }
    const secret = await metadata.reader.nodeState.uploadSecret();
    if (secret !== undefined) this.#ids = new UploadIds(secret, metadata.self.node);
  }

  /** Converts a stored wall-clock time to an idle time, allowing for clock jumps, so that the session expires when due. */
  #idleMs(touchedMs: number, idleMsMax: number): number {
    const ages = this.#deps.blobs.ageClock.now();
    return Math.max(0, idleMsMax - (ages.dueMs(touchedMs, idleMsMax) - ages.nowMs));
  }

  /** Called once in the life of a data directory. Two concurrent calls get the same secret. */
  async #mintSecret(actor: string): Promise<Uint8Array> {
    const { metadata, random } = this.#deps;
    const fresh = random.bytes(UPLOAD_SECRET_BYTES);
    const { result } = await metadata.transact(actor, async (transaction) => {
      const known = await transaction.nodeState.uploadSecret();
      if (known === undefined) transaction.putUploadSecret(fresh);
      return known ?? fresh;
    });
    return result;
  }
}
