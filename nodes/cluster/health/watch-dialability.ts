/**
 * Detects that no member can dial this node, as behind NAT or with a wrong `advertise.peer`. Members fetch a node's
 * changes and blobs over connections that they open, so such a node accepts pushes that never leave it.
 *
 * Silence alone proves nothing: it also follows a partition or a pause of this process. So a node that gets no
 * handshakes asks the members that it reaches, and one must confirm that its dials keep failing. A node that gets
 * handshakes makes no calls, and sets no timer.
 *
 * The same holds for a region whose nodes only dial each other. One node that another region can dial passes on the
 * changes of all, so every neighbour must report the same. This cannot apply to all regions at once: the node that
 * confirms it has just been dialled from another region.
 */

import type { Region } from "../../../shared/cluster/identity.ts";
import type { NodeInfo, NodeReport } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { askReport } from "../membership/ask-report.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { pause } from "../runtime/deadline.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Workers } from "../runtime/worker.ts";

const PERIOD_MS = 3_000;
const CALL_TIMEOUT_MS = 2_000;
const QUERIES_PER_ROUND = 3;
/** A node's members together send about one handshake a second, or more. */
const SILENCE_MS_MIN = 5_000;

type WatchDialabilityDeps = Pick<Ports, "clock" | "timers"> & {
  readonly ownInfo: () => NodeInfo;
  readonly directory: Pick<
    PeerDirectory,
    "reachable" | "lastDialledMs" | "lastDialledFromOtherRegionMs" | "onAnswered"
  >;
  readonly workers: Pick<Workers, "add">;
};

export class WatchDialability {
  readonly #deps: WatchDialabilityDeps;
  readonly #silenceNoticed = new Notifier();
  #isNodeUndialable = false;
  /** A member of another region has confirmed that it cannot dial this node. */
  #isConfirmedByOtherRegion = false;
  #isRegionUndialable = false;
  onProblem: (() => void) | undefined;

  constructor(deps: WatchDialabilityDeps) {
    this.#deps = deps;
    // Such a node has no address to correct. If its spare connections fail, `status` reports it.
    if (deps.ownInfo().inbound === "dial-out") return;
    deps.directory.onAnswered = ({ region }) => {
      const { lastDialledMs, lastDialledFromOtherRegionMs } = deps.directory;
      const lastMs = region === deps.ownInfo().region ? lastDialledMs : lastDialledFromOtherRegionMs;
      if (this.#isSilentSince(lastMs)) this.#silenceNoticed.notify();
    };
    deps.workers.add({
      name: "watch-dialability",
      work: async (signal) => {
        await this.#evaluate(signal);
        return "idle";
      },
      waitForWork: async (signal) => {
        await pause(deps.timers, PERIOD_MS, signal);
        if (!this.#isNodeUndialable && !this.#isConfirmedByOtherRegion) await this.#silenceNoticed.next(signal);
      },
    });
  }

  /** `undefined` while this node and its region can be dialled, or while it reaches no member that could tell. */
  get problem(): string | undefined {
    if (!this.#isNodeUndialable && !this.#isRegionUndialable) return undefined;
    const { region, advertise, inbound } = this.#deps.ownInfo();
    const address = inbound === "tunnel" ? advertise.registry : advertise.peer;
    return this.#isNodeUndialable
      ? `no member can dial it at ${address}, so its pushes do not replicate`
      : `no other region can dial ${region} at ${address}, so its pushes do not leave the region`;
  }

  /** For the neighbours. Silence is enough if there is nobody to confirm it, or if it has lasted since the start. */
  get isUndialableFromOtherRegions(): boolean {
    const { ownInfo, directory } = this.#deps;
    const lastMs = directory.lastDialledFromOtherRegionMs;
    if (ownInfo().inbound === "dial-out" || !this.#isSilentSince(lastMs)) return false;
    return (
      this.#isConfirmedByOtherRegion || lastMs === Number.NEGATIVE_INFINITY || this.#reachable().remote.length === 0
    );
  }

  affectsRegion(region: Region): boolean {
    return this.#isRegionUndialable && region === this.#deps.ownInfo().region;
  }

  #isSilentSince(lastMs: number): boolean {
    return this.#deps.clock.monotonicMs() - lastMs >= SILENCE_MS_MIN;
  }

  #reachable(): Record<"neighbours" | "remote", readonly ReachablePeer[]> {
    const { region } = this.#deps.ownInfo();
    const { neighbours = [], remote = [] } = Object.groupBy(this.#deps.directory.reachable(), ({ nodeInfo }) =>
      nodeInfo.region === region ? "neighbours" : "remote",
    );
    return { neighbours, remote };
  }

  async #evaluate(signal: AbortSignal): Promise<void> {
    const { directory } = this.#deps;
    const witnesses = this.#isSilentSince(directory.lastDialledMs) ? directory.reachable() : [];
    if (witnesses.length === 0) this.#isNodeUndialable = false;
    else this.#isNodeUndialable ||= await this.#confirm(witnesses, signal);
    await this.#evaluateRegion(signal);
    if (this.problem !== undefined) this.onProblem?.();
  }

  async #evaluateRegion(signal: AbortSignal): Promise<void> {
    const { neighbours, remote } = this.#reachable();
    const isSilent = this.#isSilentSince(this.#deps.directory.lastDialledFromOtherRegionMs);
    if (!isSilent || neighbours.length === 0 || remote.length === 0) this.#isConfirmedByOtherRegion = false;
    else this.#isConfirmedByOtherRegion ||= await this.#confirm(remote, signal);
    if (!this.#isConfirmedByOtherRegion) {
      this.#isRegionUndialable = false;
      return;
    }

    // A neighbour that does not answer leaves the result as it was.
    const reports = await this.#ask(neighbours, signal);
    if (reports.some(({ isUndialableFromOtherRegions }) => isUndialableFromOtherRegions !== true)) {
      this.#isRegionUndialable = false;
    } else if (reports.length === neighbours.length) this.#isRegionUndialable = true;
  }

  /** Whether one of the nearest `peers` keeps failing to dial this node. */
  async #confirm(peers: readonly ReachablePeer[], signal: AbortSignal): Promise<boolean> {
    const reports = await this.#ask(peers.slice(0, QUERIES_PER_ROUND), signal);
    return reports.some(({ undialable }) => undialable?.includes(this.#deps.ownInfo().node) === true);
  }

  async #ask(peers: readonly ReachablePeer[], signal: AbortSignal): Promise<readonly NodeReport[]> {
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal };
    const reports = await Promise.all(peers.map(async (peer) => await askReport(this.#deps, peer, options, "brief")));
    return reports.filter((report) => report !== undefined);
  }
}
