/**
 * Detects that no member can dial this node, as behind NAT or with a wrong `advertise.peer`. Members fetch a node's
 * changes and blobs over connections that they open, so such a node accepts pushes that never leave it.
 *
 * Silence alone proves nothing: it also follows a partition or a pause of this process. So a node that gets no
 * handshakes asks the members that it reaches, and one must confirm that its dials keep failing. A node that gets
 * handshakes makes no calls, and sets no timer.
 */

import type { NodeInfo } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { askReport } from "../membership/ask-report.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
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
  readonly directory: Pick<PeerDirectory, "reachable" | "lastDialledMs" | "onAnswered">;
  readonly workers: Pick<Workers, "add">;
};

export class WatchDialability {
  readonly #deps: WatchDialabilityDeps;
  readonly #silenceNoticed = new Notifier();
  #problem: string | undefined;
  onProblem: (() => void) | undefined;

  constructor(deps: WatchDialabilityDeps) {
    this.#deps = deps;
    // Such a node has no address to correct. If its spare connections fail, `status` reports it.
    if (deps.ownInfo().inbound === "dial-out") return;
    deps.directory.onAnswered = () => {
      if (this.#isSilent()) this.#silenceNoticed.notify();
    };
    deps.workers.add({
      name: "watch-dialability",
      work: async (signal) => {
        await this.#evaluate(signal);
        return "idle";
      },
      waitForWork: async (signal) => {
        await pause(deps.timers, PERIOD_MS, signal);
        if (this.#problem === undefined) await this.#silenceNoticed.next(signal);
      },
    });
  }

  /** `undefined` while a member can dial this node, or while it reaches none that could tell. */
  get problem(): string | undefined {
    return this.#problem;
  }

  #isSilent(): boolean {
    const { clock, directory } = this.#deps;
    return clock.monotonicMs() - directory.lastDialledMs >= SILENCE_MS_MIN;
  }

  async #evaluate(signal: AbortSignal): Promise<void> {
    const { ownInfo, directory } = this.#deps;
    const asked = this.#isSilent() ? directory.reachable().slice(0, QUERIES_PER_ROUND) : [];
    if (asked.length === 0) {
      this.#problem = undefined;
      return;
    }
    if (this.#problem !== undefined) return;

    const options = { timeoutMs: CALL_TIMEOUT_MS, signal };
    const reports = await Promise.all(asked.map(async (peer) => await askReport(this.#deps, peer, options, "brief")));
    const { node, advertise, inbound } = ownInfo();
    if (!reports.some((report) => report?.undialable?.includes(node) === true)) return;
    const address = inbound === "tunnel" ? advertise.registry : advertise.peer;
    this.#problem = `no member can dial it at ${address}, so its pushes do not replicate`;
    this.onProblem?.();
  }
}
