/**
 * Totals by prefix, which count a shared layer once. They cannot be summed from the sizes of repositories, and depend
 * on what the caller may see, so each caller's glob is counted on request.
 */
import type { UsageJson } from "../../../shared/api/usage.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import type { Glob } from "../../../shared/glob/glob.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import { COUNT_WAIT_MS, reuseMsOf } from "../../cluster/gc/usage-counter.ts";
import { detach, waitAtMost } from "../../cluster/runtime/deadline.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { countBytesByGroup } from "../../storage/quotas/quota-parts.ts";
import { LARGEST_LISTED } from "./catalog.ts";

/** Bounds the queue, and the results that are kept, because any account may ask about any number of globs. */
const COUNTS_MAX = 16;
/** The path components at the start of a glob that have no wildcard. */
const LITERAL_COMPONENTS = /^(?:[\w.-]+\/)*/;
const ALL_MATCHED = "";

type Deps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Pick<Metadata, "bulkReads">;
  readonly workers: Pick<Workers, "signal">;
};
type Totals = NonNullable<UsageJson["matched"]>;
type Count = { readonly names: readonly RepositoryName[]; readonly totals: Totals; readonly reuseUntilMs: number };

export class PrefixUsage {
  readonly #deps: Deps;
  readonly #finished = new Map<string, Count>();
  readonly #queued = new Map<string, Promise<void>>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** `names` are those that match `glob` and that the caller may list. Returns `undefined` until they are counted. */
  async read(
    names: readonly RepositoryName[],
    glob: Glob,
    caller: Pick<Caller, "identity" | "mayList">,
  ): Promise<Totals | undefined> {
    const { clock, timers } = this.#deps;
    const key = `${caller.identity} ${glob.pattern}`;
    const lastPermitted = (): Count | undefined => {
      const last = this.#finished.get(key);
      return last?.names.every((name) => caller.mayList(name)) === true ? last : undefined;
    };
    const reusable = lastPermitted();
    if (reusable !== undefined && clock.monotonicMs() < reusable.reuseUntilMs) return reusable.totals;

    if (!this.#queued.has(key) && this.#queued.size < COUNTS_MAX) {
      const counting = this.#count(key, names, glob).finally(() => this.#queued.delete(key));
      this.#queued.set(key, counting);
      detach(counting);
    }
    await waitAtMost(timers, COUNT_WAIT_MS, this.#queued.get(key) ?? Promise.resolve());
    return lastPermitted()?.totals;
  }

  async #count(key: string, names: readonly RepositoryName[], glob: Glob): Promise<void> {
    const { clock, metadata, workers } = this.#deps;
    // One count runs at a time, because each reads many manifests.
    await Promise.allSettled(this.#queued.values());
    const [at, startedMs] = [new Date(clock.wallMs()).toISOString(), clock.monotonicMs()];
    const depth = (LITERAL_COMPONENTS.exec(glob.pattern)?.[0] ?? "").split("/").length;
    const prefixOf = (name: string): string => name.split("/", depth).join("/");
    const wanted = new Set(names);
    const groupsOf = (name: RepositoryName) => (wanted.has(name) ? [ALL_MATCHED, prefixOf(name)] : []);
    const bytes = await countBytesByGroup(metadata.bulkReads, groupsOf, workers.signal);

    const prefixes = Array.from(Map.groupBy(names, prefixOf), ([prefix, { length: repositories }]) => {
      return { prefix, repositories, sizeBytes: bytes.get(prefix) ?? 0 };
    });
    const largest = prefixes.toSorted((left, right) => right.sizeBytes - left.sizeBytes).slice(0, LARGEST_LISTED);
    const totals = { at, repositories: names.length, sizeBytes: bytes.get(ALL_MATCHED) ?? 0, prefixes: largest };
    const nowMs = clock.monotonicMs();
    this.#finished.delete(key);
    this.#finished.set(key, { names, totals, reuseUntilMs: nowMs + reuseMsOf(nowMs - startedMs) });
    for (const oldest of [...this.#finished.keys()].slice(0, -COUNTS_MAX)) this.#finished.delete(oldest);
  }
}
