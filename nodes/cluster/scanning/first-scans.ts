/**
 * Waits for the first scan of images, on any node. The scanner may be in another region, so the wish to go first
 * travels as a replicated scan request, and the answer as the replicated verdict.
 */

import type { ClusterMember } from "../../../shared/cluster/member.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Membership } from "../membership/membership.ts";
import type { Paths } from "../paths/paths.ts";
import { hasScanner, isPaused, scannersFor } from "./scan-owner.ts";
import type { VerdictStore } from "./verdict-store.ts";

const POLL_PERIOD_MS = 100;

/** `unreachable`: there are members with a scanner, but all are down, cut off from this node, or unable to write. */
export type ScannerState = "reachable" | "unreachable" | "none";

export type FirstScansDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly membership: Pick<Membership, "members">;
  readonly paths: Pick<Paths, "reachable">;
  readonly policy: Pick<PolicyView, "current">;
  readonly verdicts: Pick<VerdictStore, "recordAwaited">;
  readonly isRescue: boolean;
};

export class FirstScans {
  readonly #deps: FirstScansDeps;

  constructor(deps: FirstScansDeps) {
    this.#deps = deps;
  }

  /** Considers the scanners that may read the repository, or all of them if it is omitted. */
  scannerState(repo?: RepositoryName): ScannerState {
    const { membership, policy, isRescue } = this.#deps;
    const members = membership.members();
    const scanners = repo === undefined ? members.filter(hasScanner) : scannersFor(members, policy.current(), repo);
    if (scanners.length === 0) return "none";
    return !isRescue && scanners.some((one) => !isPaused(one) && this.#isReachable(one)) ? "reachable" : "unreachable";
  }

  /** Moves the scans that `pending` lists to the front of the queue, and waits until it lists none, or for `waitMs`. */
  async waitFor(repo: RepositoryName, pending: () => Promise<readonly Digest[]>, waitMs: number): Promise<void> {
    const { clock, timers } = this.#deps;
    const endMs = clock.monotonicMs() + waitMs;
    const requested = new Set<Digest>();
    while (clock.monotonicMs() < endMs && this.scannerState(repo) === "reachable") {
      const images = await pending();
      if (images.length === 0) return;
      const added = images.filter((digest) => !requested.has(digest));
      for (const digest of added) requested.add(digest);
      if (added.length > 0) await this.#moveToFront(repo, added);
      await timers.sleep(Math.max(0, Math.min(POLL_PERIOD_MS, endMs - clock.monotonicMs())));
    }
  }

  /** A node that refuses writes, as with a full disk, still serves pulls. Their scans then keep their place. */
  async #moveToFront(repo: RepositoryName, digests: readonly Digest[]): Promise<void> {
    const { verdicts, telemetry } = this.#deps;
    try {
      await verdicts.recordAwaited(digests.map((digest) => ({ repo, digest })));
    } catch (error) {
      if (error instanceof InvariantError) throw error;
      telemetry.log("debug", "a scan cannot be moved to the front", { repo, error });
    }
  }

  /** Needs both signs of absence: one lost probe, or one broken connection, must not fail a waiting pull. */
  #isReachable({ node, status }: ClusterMember): boolean {
    return status === "alive" || this.#deps.paths.reachable().some(({ nodeInfo }) => nodeInfo.node === node);
  }
}
