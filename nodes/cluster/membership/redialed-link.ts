/**
 * The link to one address, across redials.
 *
 * A silent link may be dead, and then only new connections notice soon when it heals. Or it may be congested, and then
 * new connections take longer to open than the old ones to answer. Nothing tells the two apart, so a redial tries both:
 * it opens a new link, and keeps one old link as a standby until its handshakes end. The first to answer is used. Any
 * other old link is closed, but not while it delivers a download.
 */
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { NodeInfo, PeerLink } from "../../ports/peers.ts";
import type { Timer } from "../../ports/timers.ts";
import { CallProbe } from "./call-probe.ts";
import { DownloadMonitor, type DownloadMonitorDeps } from "./download-monitor.ts";

/** A link that has received a byte within this time counts as delivering. */
const DELIVERING_MS = 1_500;

type Deps = DownloadMonitorDeps & { readonly dial: () => PeerLink };
type Attempt = {
  readonly monitor: DownloadMonitor;
  readonly calls: CallProbe;
  handshakes: number;
  hasAnswered: boolean;
};

export class RedialedLink {
  readonly #deps: Deps;
  #current: Attempt;
  /** Oldest first. */
  readonly #replaced = new Set<Attempt>();
  #timer: Timer | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#current = this.#dial();
  }

  get link(): PeerLink {
    return this.#current.monitor.link;
  }

  get isStalled(): boolean {
    return this.#current.monitor.isStalled || this.hasStalledCalls;
  }

  get hasStalledCalls(): boolean {
    return this.#current.calls.isStalled;
  }

  probeCalls(): void {
    this.#current.calls.request();
  }

  hasDeliveredWithin(periodMs: number): boolean {
    return this.#current.monitor.hasDeliveredWithin(periodMs);
  }

  async handshake(self: NodeInfo, signal: AbortSignal): Promise<NodeInfo> {
    const attempt = this.#current;
    attempt.handshakes += 1;
    try {
      const info = await attempt.monitor.link.handshake(self, signal);
      const hasStandbyWon = !this.#current.hasAnswered && this.#replaced.has(attempt);
      if (hasStandbyWon) {
        this.#replaced.delete(attempt);
        this.#replaceWith(attempt);
      }
      if (attempt !== this.#current) throw new PeerError("unreachable", "the link was replaced");
      attempt.hasAnswered = true;
      attempt.calls.onHandshake(info);
      return info;
    } finally {
      attempt.handshakes -= 1;
      this.#closeUnused();
    }
  }

  redial(): void {
    this.#replaceWith(this.#dial());
    this.#closeUnused();
  }

  /** Fails the downloads, unless the link is delivering. */
  abortHungDownloads(): void {
    const { monitor } = this.#current;
    if (monitor.isStalled || !monitor.hasDeliveredWithin(DELIVERING_MS)) monitor.abortDownloads();
  }

  close(): void {
    this.#timer?.cancel();
    for (const { monitor } of [this.#current, ...this.#replaced]) monitor.link.close();
    this.#replaced.clear();
  }

  #dial(): Attempt {
    const monitor = new DownloadMonitor(this.#deps, this.#deps.dial());
    return { monitor, calls: new CallProbe(this.#deps, monitor.link), handshakes: 0, hasAnswered: false };
  }

  #replaceWith(attempt: Attempt): void {
    this.#replaced.add(this.#current);
    this.#current = attempt;
  }

  #closeUnused(): void {
    const oldestWaiting = this.#replaced.values().find(({ handshakes }) => handshakes > 0);
    const standby = this.#current.hasAnswered ? undefined : oldestWaiting;
    for (const attempt of this.#replaced) {
      if (attempt.monitor.hasDeliveredWithin(DELIVERING_MS)) continue;
      if (attempt === standby) {
        attempt.monitor.abortDownloads();
        continue;
      }
      this.#replaced.delete(attempt);
      attempt.monitor.link.close();
    }
    this.#timer?.cancel();
    if (this.#replaced.size > 0) this.#timer = this.#deps.timers.after(DELIVERING_MS, () => this.#closeUnused());
  }
}
