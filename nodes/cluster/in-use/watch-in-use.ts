/**
 * Follows the listed images: it tells the reconciler of those that are new in this region's lists, and keeps their
 * manifests for alerts. A repository is read again only after it, or its entries in a list, have changed.
 */
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { ManifestName } from "../../storage/images/repository-graph.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { pause } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";
import type { InUseLists } from "./in-use-lists.ts";
import { type ResolvedImage, resolveListed } from "./resolve-listed.ts";

const GAUGE_PERIOD_MS = 15_000;
/** The pause after a pass, in multiples of its duration: a busy repository may have thousands of listed images. */
const PAUSE_FACTOR = 10;
const PAUSE_MS_MAX = 5_000;

type Deps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly inUse: InUseLists;
  readonly reconciler: { readonly recheck: (image: ManifestName) => void };
  readonly workers: Pick<Workers, "add">;
};

type RepositoryState = {
  /** By list. */
  readonly listed: ReadonlyMap<string, readonly ResolvedImage[]>;
  /** The manifests that the reconciler has been told of, each with the platforms of its lists. */
  readonly requested: ReadonlyMap<Digest, string>;
};

export class WatchInUse {
  readonly #deps: Deps;
  readonly #repositories = new Map<RepositoryName, RepositoryState>();
  readonly #changed: Set<RepositoryName>;
  #listsWithSeries: ReadonlySet<string> = new Set();
  #passMs = 0;

  constructor(deps: Deps) {
    const { inUse, metadata, timers, workers } = deps;
    this.#deps = deps;
    this.#changed = new Set(inUse.contents.values().flatMap(({ names }) => names.keys()));
    const wakeup = new Notifier();
    inUse.onChange((repos) => {
      for (const repo of repos) this.#changed.add(repo);
      wakeup.notify();
    });
    metadata.changeLog.onAppended((changes) => {
      for (const { kind, repo } of changes) {
        if (kind !== "manifest" && kind !== "tombstone") continue;
        if (!inUse.contents.values().some(({ names }) => names.has(repo))) continue;
        this.#changed.add(repo);
        wakeup.notify();
      }
    });
    workers.add({
      name: "in-use",
      work: async (signal) => await this.#pass(signal),
      waitForWork: async (signal) => {
        if (this.#listsWithSeries.size === 0) return await wakeup.next(signal);
        await pause(timers, Math.min(PAUSE_MS_MAX, Math.ceil(PAUSE_FACTOR * this.#passMs)), signal);
        await wakeup.nextWithin(timers, GAUGE_PERIOD_MS, signal);
      },
      backlog: () => this.#changed.size,
    });
  }

  /** Reads memory only. */
  missingIn(list: string): readonly ResolvedImage[] {
    return this.imagesOf(list).filter(({ missing }) => missing !== undefined);
  }

  /** Reads memory only. */
  imagesOf(list: string): readonly ResolvedImage[] {
    return [...this.#repositories.values()].flatMap(({ listed }) => listed.get(list) ?? []);
  }

  async #pass(signal: AbortSignal): Promise<"idle"> {
    const { clock, inUse, telemetry } = this.#deps;
    const startedMs = clock.monotonicMs();
    for (const repo of new Set(this.#changed)) {
      signal.throwIfAborted();
      this.#changed.delete(repo);
      try {
        await this.#check(repo);
      } catch (cause) {
        this.#changed.add(repo);
        throw cause;
      }
    }
    this.#passMs = clock.monotonicMs() - startedMs;

    // The series of a removed list are deleted, or its alerts would never clear.
    const lists = new Set(inUse.reported());
    for (const list of this.#listsWithSeries.union(lists)) {
      const report = inUse.lastReport(list);
      const ageSeconds = report && Math.max(0, clock.wallMs() - report.atMs) / 1000;
      telemetry.set("meridian_in_use_report_age_seconds", { list }, ageSeconds);
      telemetry.set("meridian_in_use_missing_images", { list }, report && this.missingIn(list).length);
    }
    this.#listsWithSeries = lists;
    return "idle";
  }

  async #check(repo: RepositoryName): Promise<void> {
    const { inUse, metadata, reconciler } = this.#deps;
    const reader = new MetadataReader(metadata.bulkReads);
    const listed = new Map<string, readonly ResolvedImage[]>();
    const requested = new Map<Digest, string>();
    for (const [list, { byRepository, regions }] of inUse.contents) {
      const images = await resolveListed(reader, byRepository.get(repo) ?? []);
      if (images.length > 0) listed.set(list, images);
      if (!regions.has(metadata.self.region)) continue;
      const platforms = JSON.stringify(inUse.lastReport(list)?.platforms ?? "unreported");
      for (const digest of new Set(images.flatMap(({ manifests, index }) => [...manifests, index ?? []].flat()))) {
        requested.set(digest, (requested.get(digest) ?? "") + platforms);
      }
    }
    const before = this.#repositories.get(repo)?.requested;
    for (const [digest, platforms] of requested) {
      if (before?.get(digest) === platforms) continue;
      reconciler.recheck({ repo, digest });
    }
    if (listed.size === 0) this.#repositories.delete(repo);
    else this.#repositories.set(repo, { listed, requested });
  }
}
