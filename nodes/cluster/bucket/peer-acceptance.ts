/**
 * Finds out whether the cluster has *accepted* this process in the place of the one that had its name before. That is so
 * when every other member reaches this very process under the name. Silence, or having no peers, confirms nothing.
 *
 * A rehearsal may restore a whole cluster, whose nodes then accept each other. So a restored node has a mark until it is
 * accepted, a new node inherits that from those it catches up with, and at least one member must be without it.
 */
import type { NodeReport } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { putMark, readMark } from "../../storage/metadata/node-marks.ts";
import { askReport } from "../membership/ask-report.ts";
import type { Membership } from "../membership/membership.ts";
import { otherMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { Notifier } from "../runtime/notifier.ts";
import type { Progress, Workers } from "../runtime/worker.ts";

const CALL_TIMEOUT_MS = 2_000;
const RETRY_MS = { first: 500, max: 60_000 };

type PeerAcceptanceDeps = Pick<Ports, "timers"> & {
  readonly metadata: Metadata;
  readonly directory: Pick<PeerDirectory, "peers" | "peer" | "onChanged">;
  readonly membership: Pick<Membership, "members" | "onChanged">;
  readonly workers: Workers;
};

export class PeerAcceptance {
  onAccepted: () => void = () => undefined;
  readonly #deps: PeerAcceptanceDeps;
  #isRestored: boolean;
  #isAccepted = false;
  #isAsking = false;

  private constructor(deps: PeerAcceptanceDeps, isRestored: boolean) {
    this.#deps = deps;
    this.#isRestored = isRestored;
    if (isRestored) this.ask();
  }

  static async open(deps: PeerAcceptanceDeps): Promise<PeerAcceptance> {
    return new PeerAcceptance(deps, (await readMark(deps.metadata, "restored")) !== undefined);
  }

  /** Whether this node's data comes from a backup, and the cluster that it was taken of may run elsewhere. */
  get isRestored(): boolean {
    return this.#isRestored;
  }

  get isAccepted(): boolean {
    return this.#isAccepted;
  }

  /** Called when a new node has caught up with a restored one. */
  async inheritMark(): Promise<void> {
    if (this.#isAccepted) return;
    await this.#setMark(true);
    this.ask();
  }

  /** Called when an administrator has said that the original is gone. */
  async clearMark(): Promise<void> {
    if (this.#isRestored) await this.#setMark(false);
  }

  /** Asks the members in the background, until they have accepted this process. */
  ask(): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    const { workers, timers, directory, membership } = this.#deps;
    const changed = new Notifier();
    let delayMs = RETRY_MS.first;
    const onChanged = (): void => {
      delayMs = RETRY_MS.first;
      changed.notify();
    };
    for (const source of [directory, membership]) source.onChanged(onChanged);
    workers.add({
      name: "peer-acceptance",
      work: async (signal) => await this.#askMembers(signal),
      waitForWork: async (signal) => {
        await changed.nextWithin(timers, delayMs, signal);
        delayMs = Math.min(RETRY_MS.max, 2 * delayMs);
      },
    });
  }

  async #askMembers(signal: AbortSignal): Promise<Progress> {
    const { metadata, directory, membership } = this.#deps;
    const peers = otherMembers(directory, membership).map(({ node }) => directory.peer(node));
    if (peers.some((peer) => peer?.reachability !== "reachable")) return "idle";
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal };
    const reports = await Promise.all(peers.map(async (peer) => await askReport(this.#deps, peer, options, "brief")));
    const isReached = reports.every((report) => report?.reachedNonce === metadata.self.nonce);
    if (!isReached || !reports.some(isWitness)) return "idle";

    await this.clearMark();
    this.#isAccepted = true;
    this.onAccepted();
    return "done";
  }

  async #setMark(isRestored: boolean): Promise<void> {
    const { metadata } = this.#deps;
    await metadata.transact(metadata.self.node, async (transaction) => {
      putMark(transaction, "restored", isRestored ? 1 : undefined);
    });
    this.#isRestored = isRestored;
  }
}

/** A node that has not finished its first catch-up may still inherit the mark. */
function isWitness(report: NodeReport | undefined): boolean {
  return report !== undefined && report.isRestored !== true && !report.isCatchingUp && report.soloSinceMs === undefined;
}
