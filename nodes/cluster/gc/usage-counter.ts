/**
 * Counts what this node stores. It counts on request, because the last cycle of garbage collection may be an hour old, and
 * a node whose collection is off has none. It writes nothing, so it works on a full disk.
 */
import type { LeftoversJson, NodeUsageJson, StoredJson } from "../../../shared/api/usage.ts";
import { BlobStoreUnavailableError } from "../../../shared/disk-errors.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { isCacheName } from "../../storage/blobs/staging-names.ts";
import { unlessDamaged } from "../../storage/schema/envelope.ts";
import { detach, waitAtMost } from "../runtime/deadline.ts";
import { BlobTotals } from "./blob-totals.ts";
import type { GcDeps } from "./gc-deps.ts";

/** After this long, a request gets the previous figures, and the count continues. */
export const COUNT_WAIT_MS = 3_000;
/** A count that takes longer is reused for a multiple of its duration, so that an open console keeps no node busy. */
const QUICK_COUNT_MS = 500;
const REUSE_FACTOR = 20;

export function reuseMsOf(tookMs: number): number {
  return tookMs > QUICK_COUNT_MS ? REUSE_FACTOR * tookMs : 0;
}

export class UsageCounter {
  readonly #deps: GcDeps;
  readonly #blobs: BlobTotals;
  #last: NodeUsageJson = {};
  #reuseUntilMs = Number.NEGATIVE_INFINITY;
  #counting: Promise<NodeUsageJson> | undefined;

  constructor(deps: GcDeps) {
    this.#deps = deps;
    this.#blobs = new BlobTotals(deps);
  }

  async read(): Promise<NodeUsageJson> {
    const { clock, timers } = this.#deps;
    if (clock.monotonicMs() < this.#reuseUntilMs) return this.#last;
    this.#counting ??= this.#count();
    detach(this.#counting);
    const counted = await waitAtMost(timers, COUNT_WAIT_MS, this.#counting);
    return counted ?? { ...this.#last, note: "it is still counting" };
  }

  async #count(): Promise<NodeUsageJson> {
    const { clock } = this.#deps;
    const startedMs = clock.monotonicMs();
    try {
      const stored = await countStored(this.#deps, this.#blobs);
      this.#last = { stored, ...(await countRegisters(this.#deps)), ...(await countLeftovers(this.#deps)) };
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      // Any account may read the note, and the cause may name a repository.
      this.#deps.telemetry.log("warn", "could not count the stored bytes", { problem: messageOf(cause) });
      this.#last = { ...this.#last, note: "its count failed; see its log" };
    }
    this.#reuseUntilMs = clock.monotonicMs() + reuseMsOf(clock.monotonicMs() - startedMs);
    this.#counting = undefined;
    return this.#last;
  }
}

async function countStored({ clock, config, disk }: GcDeps, blobs: BlobTotals): Promise<StoredJson> {
  const at = new Date(clock.wallMs()).toISOString();
  const { inlineBytes, ...blobKinds } = await blobs.count();
  const blobStoreBytes = Object.values(blobKinds).reduce((sum, bytes) => sum + bytes) - inlineBytes;
  const kinds = { ...blobKinds, otherBytes: 0 };
  for (const { name, size } of await disk.staged()) kinds[isCacheName(name) ? "cacheBytes" : "uploadBytes"] += size;
  // Inline blobs are in the files of the metadata, and have been counted above.
  kinds.otherBytes = Math.max(0, (await disk.otherBytes()) - inlineBytes);

  return {
    at,
    ...kinds,
    totalBytes: Object.values(kinds).reduce((sum, bytes) => sum + bytes),
    ...(config.storage.driver === "filesystem" ? {} : { bucketBytes: blobStoreBytes }),
    freeBytes: await disk.freeBytes(),
  };
}

/** Anti-entropy keeps these counts. Only after a crash or an upgrade may it have to scan first. */
async function countRegisters({ audit }: GcDeps): Promise<NodeUsageJson> {
  if (audit.state.counts() === undefined) await unlessDamaged(audit.prepare());
  const registers = audit.state.counts();
  return registers === undefined ? {} : { registers };
}

/** A bucket that cannot be listed must not hide the node's own figures. */
async function countLeftovers({ bucketNeighbours }: GcDeps): Promise<NodeUsageJson> {
  const leftovers: LeftoversJson[] = [];
  try {
    for (const { node, prefix } of (await bucketNeighbours.checked()).filter(({ isMember }) => !isMember)) {
      const left = { node, objects: 0, bytes: 0 };
      for await (const { digest, size } of bucketNeighbours.bucket?.list(prefix) ?? []) {
        if (digest === undefined) continue;
        left.objects += 1;
        left.bytes += size;
      }
      if (left.objects > 0) leftovers.push(left);
    }
  } catch (cause) {
    if (!(cause instanceof BlobStoreUnavailableError)) throw cause;
    return { note: "it cannot list what former members have left in its bucket" };
  }
  return leftovers.length === 0 ? {} : { leftovers };
}
