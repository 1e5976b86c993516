/**
 * Feeds the scan queue of a node that has a scanner. It follows the manifests and verdicts that change, and passes over
 * all manifests at start and whenever the database, the policy or the set of scanners has changed.
 */
import { NO_LABELS } from "../../../shared/api/metrics.ts";
import { decodeKey } from "../../../shared/crdt/change.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { imageOfVerdict, VERDICTS } from "../../../shared/security/verdict.ts";
import { DirtyManifests } from "../../storage/images/image-changes.ts";
import { manifestNames } from "../../storage/images/manifest-names.ts";
import type { Membership } from "../membership/membership.ts";
import { outdatedMembers } from "../membership/outdated-members.ts";
import { within } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import { Tasks } from "../runtime/tasks.ts";
import type { Database } from "./scan-image.ts";
import { hasScanner, SCANNER_FEATURE } from "./scan-owner.ts";
import { ScanQueue, type ScanQueueDeps } from "./scan-queue.ts";

const POLL_PERIOD_MS = 1_000;
const RETRY_MS = 30_000;
const DOWNLOAD_MS_MAX = 15 * 60_000;

type ScanWatcherDeps = ScanQueueDeps & {
  readonly membership: Pick<Membership, "addFeature">;
  readonly refreshMs: number;
};

export class ScanWatcher {
  readonly #deps: ScanWatcherDeps;
  readonly #queue: ScanQueue;
  readonly #dirty = new DirtyManifests();
  readonly #changed = new Notifier();
  readonly #refreshNeeded = new Notifier();
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  #sweptFor: string | undefined;

  constructor(deps: ScanWatcherDeps) {
    this.#deps = deps;
    this.#queue = new ScanQueue(deps, this.#stopping.signal);
  }

  start(): void {
    const { metadata, membership } = this.#deps;
    membership.addFeature(SCANNER_FEATURE);
    metadata.rowSource().onWritten((rows) => this.#dirty.addWritten(rows));
    metadata.onReplaced(({ scope, key }) => {
      const image = scope === VERDICTS.name ? imageOfVerdict(decodeKey(key)) : undefined;
      if (image !== undefined) this.#dirty.add(image);
    });
    metadata.onCommitted(() => {
      if (!this.#dirty.isEmpty) this.#changed.notify();
    });
    this.#tasks.begin(async () => await this.#keepDatabaseFresh());
    this.#tasks.begin(async () => await this.#watch());
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    await Promise.all([this.#queue.stop(), this.#tasks.ended()]);
  }

  async #keepDatabaseFresh(): Promise<void> {
    const { timers, refreshMs } = this.#deps;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      // A download replaces the files that scans read.
      await this.#queue.exclusively(async () => {
        this.#queue.database = await this.#refreshDatabase();
      });
      this.#changed.notify();
      const pauseMs = this.#queue.database.problem === undefined ? refreshMs : Math.min(refreshMs, RETRY_MS);
      await this.#refreshNeeded.nextWithin(timers, pauseMs, signal);
    }
  }

  async #refreshDatabase(): Promise<Database> {
    const { scanner, timers, telemetry } = this.#deps;
    const { signal } = this.#stopping;
    try {
      const builtMs = await within(
        timers,
        DOWNLOAD_MS_MAX,
        async (limit) => await scanner.refreshDatabase(limit),
        signal,
      );
      telemetry.set("meridian_scanner_database_timestamp_seconds", NO_LABELS, builtMs / 1000);
      return { builtMs };
    } catch (cause) {
      const problem = messageOf(cause);
      if (!signal.aborted) telemetry.log("error", "the scanner has no vulnerability database", { problem });
      return { builtMs: 0, problem };
    }
  }

  async #watch(): Promise<void> {
    const { timers, telemetry } = this.#deps;
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      try {
        if (this.#deps.scanner.needsRefresh()) this.#refreshNeeded.notify();
        await this.#considerChanges();
        await this.#changed.nextWithin(timers, POLL_PERIOD_MS, signal);
      } catch (error) {
        if (error instanceof InvariantError) throw error;
        telemetry.log("warn", "cannot look for images to scan", { error });
        this.#dirty.addAll();
        await new Notifier().nextWithin(timers, RETRY_MS, signal);
      }
    }
  }

  async #considerChanges(): Promise<void> {
    const { metadata, membership, policy } = this.#deps;
    const scanners = membership.members().filter((member) => hasScanner(member) && member.status === "alive");
    const inputs = [
      this.#queue.database.builtMs,
      policy.revision(),
      outdatedMembers(this.#deps).length,
      ...scanners.map(({ node }) => node),
    ].join();
    const changed = this.#dirty.take();
    if (changed !== "all" && inputs === this.#sweptFor) {
      for (const name of changed) await this.#queue.consider(name);
      return;
    }
    this.#sweptFor = inputs;
    for await (const name of manifestNames(metadata.reader.view)) {
      if (this.#stopping.signal.aborted) return;
      await this.#queue.consider(name);
    }
  }
}
