/**
 * Deletes the objects of a former member from this node's bucket, a page at a time.
 *
 * An object that a member needs or has goes only while a member has verified and pinned its own copy, as in an eviction.
 * Any other is *unknown*, and goes as in a purge: after notices, the barrier, and a scan that finds it unreferenced.
 * Nothing is stored about the progress, because a repeat lists what is left.
 *
 * The node's marker, record and nonce stay, as do objects that no node writes. Without its marker, the node could not use
 * the bucket again.
 */
import { emptyReclaimResult, type ReclaimResult } from "../../../shared/api/reclaim.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { ReclaimRequest } from "../../ports/peers.ts";
import type { PrefixObject, SharedBucket } from "../../ports/shared-bucket.ts";
import type { FingerprintSet } from "../../storage/gc/fingerprint-set.ts";
import { findReferences, referencedBy } from "../../storage/gc/references.ts";
import { storedManifests } from "../../storage/gc/tables.ts";
import type { BucketNeighbour } from "../bucket/bucket-neighbours.ts";
import { passBarrier } from "./barrier.ts";
import { createTableScan, type PassDeps } from "./gc-deps.ts";
import { MemberCopies } from "./member-copies.ts";
import { revokePins } from "./revoke-pins.ts";

/** Few enough to be pinned and deleted well within the lock's window, on a slow bucket too. */
const PAGE_OBJECTS = 250;

type Layer = PrefixObject & { readonly digest: Digest };

/** Yields the result so far after each page, and nothing unless `request.node` shares this node's bucket. */
export async function* reclaimPrefix(
  deps: PassDeps,
  request: ReclaimRequest,
  signal: AbortSignal,
): AsyncGenerator<ReclaimResult, void> {
  const { bucketNeighbours } = deps;
  const neighbour = (await bucketNeighbours.checked(true)).find(({ node }) => node === request.node);
  if (neighbour === undefined || bucketNeighbours.bucket === undefined) return;
  const run = new ReclaimRun(deps, { ...request, neighbour, bucket: bucketNeighbours.bucket }, signal);
  try {
    for await (const _ of run.pages()) yield structuredClone(run.result);
  } catch (cause) {
    if (cause instanceof InvariantError) throw cause;
    run.result.problems.push(`${deps.metadata.self.node}: ${messageOf(cause)}`);
  }
  yield run.result;
}

type Job = ReclaimRequest & { readonly neighbour: BucketNeighbour; readonly bucket: SharedBucket };

class ReclaimRun {
  readonly result = emptyReclaimResult();
  readonly #deps: PassDeps;
  readonly #job: Job;
  readonly #signal: AbortSignal;
  readonly #copies: MemberCopies;
  #uncopied: Digest | undefined;

  constructor(deps: PassDeps, job: Job, signal: AbortSignal) {
    this.#deps = deps;
    this.#job = job;
    this.#signal = signal;
    this.#copies = new MemberCopies(deps, signal);
  }

  async *pages(): AsyncGenerator<void, void> {
    const { neighbour, bucket, isDryRun, deletesUnknown } = this.#job;
    const { found, foreign, unknown, deleted, problems } = this.result;
    this.#deps.prefixLocks.expectUnused(neighbour);
    await this.#passBarrier();
    const needed = await this.#findNeeded();

    let page: Layer[] = [];
    for await (const { digest, ...object } of bucket.list(neighbour.prefix)) {
      if (object.kind === "other") add(foreign, [object]);
      if (digest !== undefined) page.push({ ...object, digest });
      if (page.length < PAGE_OBJECTS) continue;
      yield await this.#reclaim(page, needed);
      page = [];
    }
    await this.#reclaim(page, needed);
    if (isDryRun) return;

    const spared = deletesUnknown ? 0 : unknown.count;
    if (spared > 0) problems.push(`unknown objects stay: ${spared}`);
    const left = found.count - deleted.count - spared;
    if (left > 0) problems.push(`objects without a verified copy on a member stay: ${left}, such as ${this.#uncopied}`);
    if (spared > 0) return;
    await this.#deleteLocked(async () => {
      await this.#passBarrier();
      await bucket.abortUploads(neighbour.prefix);
      return [];
    });
  }

  async #reclaim(page: readonly Layer[], needed: FingerprintSet): Promise<void> {
    this.#signal.throwIfAborted();
    const holders = await this.#copies.holdersOf(digestsOf(page));
    const unheld = page.filter(({ digest }) => holders(digest).length === 0);
    const unknown = new Set(unheld.filter(({ digest }) => !needed.has(digest)));
    const known = page.filter((layer) => !unknown.has(layer));
    add(this.result.found, page);
    add(this.result.unknown, [...unknown]);
    add(
      this.result.toCopy,
      unheld.filter((layer) => !unknown.has(layer)),
    );
    if (this.#job.isDryRun || page.length === 0) return;

    // Copying may take long, so it precedes the lock.
    const keepers = await this.#copies.secure(known, holders);
    const condemned = this.#job.deletesUnknown ? [...unknown] : [];
    await this.#deleteLocked(async () => await this.#choose(known, keepers, condemned));
  }

  async #choose(
    known: readonly Layer[],
    keepers: ReadonlyMap<Digest, NodeId>,
    unknown: readonly Layer[],
  ): Promise<readonly Layer[]> {
    let unneeded: readonly Layer[] = [];
    if (unknown.length === 0) await this.#passBarrier();
    else {
      const problem = await revokePins(this.#deps, digestsOf(unknown), this.#signal);
      if (problem !== undefined) throw new Error(problem);
      const needed = await this.#findNeeded();
      unneeded = unknown.filter(({ digest }) => !needed.has(digest));
    }
    const pinned = await this.#copies.pin(keepers);
    const chosen = new Set([...unneeded, ...known.filter(({ digest }) => pinned.has(digest))]);
    this.#uncopied ??= [...known, ...unknown].find((layer) => !chosen.has(layer))?.digest;
    return [...chosen];
  }

  async #deleteLocked(choose: () => Promise<readonly Layer[]>): Promise<void> {
    const { passes, prefixLocks } = this.#deps;
    const onDeleted = (object: PrefixObject): void => add(this.result.deleted, [object]);
    await passes.run(async () => await prefixLocks.deleteLocked(this.#job.neighbour, choose, onDeleted));
  }

  async #passBarrier(): Promise<void> {
    const { state, reason = state } = await passBarrier(this.#deps, this.#signal);
    if (state !== "on") throw new Error(reason);
  }

  /** Includes the layers of deleted manifests, which `undelete` needs. */
  async #findNeeded(): Promise<FingerprintSet> {
    const tableScan = createTableScan(this.#deps, this.#signal);
    const { needed } = await findReferences(tableScan);
    for await (const [, content] of storedManifests(tableScan)) {
      for (const part of referencedBy(content, true)) needed.add(part);
    }
    return needed;
  }
}

function digestsOf(layers: readonly Layer[]): readonly Digest[] {
  return [...new Set(layers.map(({ digest }) => digest))];
}

function add(total: ReclaimResult["found"], objects: readonly { readonly size: number }[]): void {
  total.count += objects.length;
  for (const { size } of objects) total.bytes += size;
}
