/**
 * Finds the images in use that the gate refuses, or will after their grace period. A scan, a signature, the policy, a
 * lost scanner and time can each change that, so it polls the gate, whose decisions are cached.
 */
import type { BlockedImageJson } from "../../../shared/api/blocked-images.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { formatListedImage } from "../../../shared/crdt/in-use.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import { READ_CONCURRENCY, type ResolvedImage } from "../../cluster/in-use/resolve-listed.ts";
import type { WatchInUse } from "../../cluster/in-use/watch-in-use.ts";
import { Notifier } from "../../cluster/runtime/notifier.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Ports } from "../../ports/ports.ts";
import type { UpstreamBlocks } from "../blocks/upstream-blocks.ts";
import type { Gate } from "../security/gate/gate.ts";
import type { Violation } from "../security/gate/violation.ts";

const PERIOD_MS = 3_000;
/** For each list. The images that are blocked first get one. */
const SERIES_MAX = 50;

type Deps = Pick<Ports, "timers" | "telemetry"> & {
  readonly gate: Pick<Gate, "mayRefuse" | "check" | "comingBlock">;
  readonly policy: Pick<PolicyView, "onChange">;
  readonly upstreamBlocks: Pick<UpstreamBlocks, "onChange">;
  readonly inUse: InUseLists;
  readonly watchInUse: Pick<WatchInUse, "imagesOf">;
  readonly workers: Pick<Workers, "add">;
};

export type BlockedImage = { readonly image: ResolvedImage; readonly digest: Digest; readonly violation: Violation };

export class WatchBlocked {
  readonly #deps: Deps;
  #byList: ReadonlyMap<string, readonly BlockedImage[]> = new Map();

  constructor(deps: Deps) {
    const { gate, policy, upstreamBlocks, inUse, timers, workers } = deps;
    this.#deps = deps;
    const wakeup = new Notifier();
    policy.onChange(() => wakeup.notify());
    upstreamBlocks.onChange(() => wakeup.notify());
    inUse.onChange(() => wakeup.notify());
    workers.add({
      name: "in-use-blocks",
      work: async (signal) => await this.#pass(signal),
      waitForWork: async (signal) => {
        if (gate.mayRefuse && inUse.contents.size > 0) await wakeup.nextWithin(timers, PERIOD_MS, signal);
        else await wakeup.next(signal);
      },
    });
  }

  /** Returns what the last pass has found. Reads memory only. */
  blockedIn(list: string): readonly BlockedImage[] {
    return this.#byList.get(list) ?? [];
  }

  /** Asks the gate now. Returns the refused images first, and then the others by their deadline. */
  async among(images: readonly ResolvedImage[], signal: AbortSignal): Promise<readonly BlockedImage[]> {
    if (!this.#deps.gate.mayRefuse) return [];
    const found = images.map((): BlockedImage[] => []);
    await forEachConcurrently([...images.entries()], READ_CONCURRENCY, async ([at, image]) => {
      for (const digest of image.manifests) {
        signal.throwIfAborted();
        const violation = await this.#violationOf(image, digest);
        if (violation !== undefined) found[at]?.push({ image, digest, violation });
      }
    });
    return found.flatMap((ofImage) => ofImage.toSorted(byDeadline).slice(0, 1)).toSorted(byDeadline);
  }

  /** A pull waits for a scan that is only queued, and what this node cannot verify may pass in the list's region. */
  async #violationOf({ repo }: ResolvedImage, digest: Digest): Promise<Violation | undefined> {
    const { gate } = this.#deps;
    const found = (await gate.check("image", repo, digest)) ?? (await gate.comingBlock("image", repo, digest));
    return found?.reason === "unverified" || found?.scan === "queued" ? undefined : found;
  }

  async #pass(signal: AbortSignal): Promise<"idle"> {
    const { inUse, watchInUse } = this.#deps;
    const byList = new Map<string, readonly BlockedImage[]>();
    for (const list of inUse.contents.keys().toArray()) {
      byList.set(list, await this.among(watchInUse.imagesOf(list), signal));
    }
    this.#setSeries(this.#byList, () => undefined);
    this.#setSeries(byList, ({ graceEndsMs = 0 }) => graceEndsMs / 1000);
    this.#byList = byList;
    return "idle";
  }

  /** Metrics need no login, so they name an image by its digest, and not by its repository. */
  #setSeries(
    byList: ReadonlyMap<string, readonly BlockedImage[]>,
    valueOf: (found: Violation) => number | undefined,
  ): void {
    for (const [list, images] of byList) {
      for (const { digest, violation } of images.slice(0, SERIES_MAX).toReversed()) {
        this.#deps.telemetry.set("meridian_in_use_block_timestamp_seconds", { list, digest }, valueOf(violation));
      }
    }
  }
}

export function blockedJson({ image, violation: { why, graceEndsMs } }: BlockedImage): BlockedImageJson {
  const deadline = graceEndsMs === undefined ? {} : { graceEndsAt: new Date(graceEndsMs).toISOString() };
  return { image: formatListedImage(image), reason: why, ...deadline };
}

function byDeadline(left: BlockedImage, right: BlockedImage): number {
  return (left.violation.graceEndsMs ?? 0) - (right.violation.graceEndsMs ?? 0);
}
