/** The self-test of each operation that clients need. `protocol/outcomes.ts` decides when they run. */

import { signJwt, TOKEN_LIFETIME_MS_MIN, type TokenContext, verifyJwt } from "../../../shared/auth/cluster-jwt.ts";
import type { CheckedOperation } from "../../../shared/cluster/checked-operations.ts";
import { testReads } from "../../storage/kv/test-reads.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Track } from "../../storage/outcomes/track.ts";
import { KV_COMMIT, trackedPorts } from "../../storage/outcomes/tracked-ports.ts";
import type { Accounts } from "../accounts.ts";
import { LargeWriteTest, type LargeWriteTestDeps } from "./large-write-test.ts";
import { describeOffset, type WatchClock } from "./watch-clock.ts";

/** Each test rejects if its operation fails. It passes every awaited call to `track`, which detects hangs. */
export type SelfTests = Readonly<Record<CheckedOperation, (track: Track) => Promise<void>>>;

type SelfTestDeps = LargeWriteTestDeps & {
  readonly metadata: Pick<Metadata, "self" | "testCommit" | "testApply">;
  readonly accounts: Pick<Accounts, "directory">;
  readonly watchClock: Pick<WatchClock, "aheadMs">;
};

export function createSelfTests(deps: SelfTestDeps): SelfTests {
  const { ports, metadata, blobs } = deps;
  const largeWrites = new LargeWriteTest(deps);
  return {
    // These two tests wait in the writer's queue, so any commit counts as progress.
    "commit-metadata": async (track) => await track(KV_COMMIT, metadata.testCommit()),
    "apply-changes": async (track) => {
      await track(KV_COMMIT, metadata.testApply());
      await track(KV_COMMIT, metadata.testCommit());
    },
    "read-metadata": async (track) => await testReads(trackedPorts(ports, track).kv),
    "store-layer": async (track) => {
      await blobs.selfTests.store(trackedPorts(ports, track));
      largeWrites.check();
    },
    "read-layer": async (track) => await blobs.selfTests.read(trackedPorts(ports, track), track),
    "accept-token": async () => testTokenExchange(deps),
  };
}

/**
 * Checks the shortest-lived token that the other nodes would issue now, by their clocks. It checks the other direction
 * too: a node whose clock is behind hands out tokens that have expired everywhere else.
 */
function testTokenExchange({ accounts, metadata, watchClock, clock }: SelfTestDeps): void {
  const { keys } = accounts.directory.current;
  if (keys.length === 0) return;
  const { aheadMs } = watchClock;
  const atThisNode = { keys, cluster: metadata.self.cluster, nowMs: clock.wallMs() };
  const atPeers = { ...atThisNode, nowMs: atThisNode.nowMs - aheadMs };
  const isAccepted = (issuer: TokenContext, checker: TokenContext): boolean =>
    verifyJwt(signJwt({}, issuer.nowMs + TOKEN_LIFETIME_MS_MIN, issuer), checker) !== undefined;
  if (isAccepted(atPeers, atThisNode) && isAccepted(atThisNode, atPeers)) return;
  throw new Error(`${describeOffset(aheadMs)}, so they refuse each other's tokens`);
}
