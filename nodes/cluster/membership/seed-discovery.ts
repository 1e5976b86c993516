/**
 * Finds the nodes behind seeds that may lead to several: a DNS name with many addresses, a Service, a load balancer. A
 * connection to such a seed stays with one node, which may be this one. So each round resolves the seed again and
 * handshakes with every address over a new connection. Rounds never end, or two groups that formed apart would never
 * merge.
 */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import { PEERS_MAX } from "../../../shared/limits.ts";
import type { NodeInfo, PeerAddress, Peers } from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { HANDSHAKE_TIMEOUT_MS_MAX } from "../../protocol/reachability/address-state.ts";
import { pause } from "../runtime/deadline.ts";
import type { Workers } from "../runtime/worker.ts";
import { handshakeOnce } from "./handshake-once.ts";
import type { Membership } from "./membership.ts";
import type { PeerDirectory } from "./peer-directory.ts";

const PAUSE_MS_MIN = 500;
const BACKOFF = 1.5;
/** So every seed is resolved again at least this often. */
const PAUSE_MS_MAX = 30_000;
/** The maximum backoff while no peer is reachable. */
const NO_PEER_PAUSE_MS_MAX = 2_000;

type SeedDiscoveryDeps = Pick<Ports, "timers" | "random"> & {
  readonly ownInfo: () => NodeInfo;
  readonly join: readonly PeerAddress[];
  readonly routes: ReadonlyMap<NodeId, PeerAddress>;
  readonly peers: Peers;
  readonly directory: Pick<PeerDirectory, "setDiscoveredAddresses" | "reachable">;
  readonly membership: Pick<Membership, "membersByAddress">;
  readonly workers: Workers;
};

export function discoverSeeds(deps: SeedDiscoveryDeps): void {
  const { join, directory, timers, random, workers } = deps;
  if (join.length === 0) return;
  let pauseMs = PAUSE_MS_MIN;
  // Add jitter: nodes that call a round-robin proxy in a fixed order could each reach themselves every time.
  const jitteredPauseMs = (): number => pauseMs * random.fraction();
  workers.add({
    name: "discover-seeds",
    startDelayMs: jitteredPauseMs(),
    work: async (signal) => {
      directory.setDiscoveredAddresses(await findNodes(deps, signal));
      pauseMs = Math.min(BACKOFF * pauseMs, directory.reachable().length === 0 ? NO_PEER_PAUSE_MS_MAX : PAUSE_MS_MAX);
      return "idle";
    },
    waitForWork: async (signal) => await pause(timers, jitteredPauseMs(), signal),
  });
}

/** Returns the addresses at which to dial the nodes that answer now. */
async function findNodes(deps: SeedDiscoveryDeps, signal: AbortSignal): Promise<readonly PeerAddress[]> {
  const { join, routes, peers, membership } = deps;
  const self = deps.ownInfo();
  const members = membership.membersByAddress();
  const isUnknown = (address: PeerAddress): boolean => address !== self.advertise.peer && !members.has(address);
  const resolved = await Promise.all(
    join.filter(isUnknown).map(async (seed) => (await peers.resolve?.(seed)) ?? [seed]),
  );
  const addresses = [...new Set(resolved.flat())].filter(isUnknown).slice(0, PEERS_MAX);
  const answers = await Promise.all(
    addresses.map(
      async (address) =>
        await handshakeOnce({ ...deps, handshake: deps.ownInfo() }, address, HANDSHAKE_TIMEOUT_MS_MAX, signal),
    ),
  );
  return answers
    .filter((answer) => answer !== undefined)
    .filter(({ node }) => node !== self.node)
    .map(({ node, advertise }) => routes.get(node) ?? advertise.peer);
}
