/**
 * The middle of a detour: forwards calls and reads between two members that cannot reach each other.
 *
 * Unlike a region's gateway, a relay stores nothing and passes each range on as it is. So it needs no disk space, and
 * the caller reads in parallel ranges, resumes and verifies as on a direct link.
 */
import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import { PeerError } from "../../../shared/cluster/peer-error.ts";
import { unreachable } from "../../../shared/invariant.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type {
  ForwardedAnswer,
  ForwardedCall,
  NodeInfo,
  PeerLink,
  ReachedPeer,
  ReadOptions,
} from "../../ports/peers.ts";
import type { Ports } from "../../ports/ports.ts";
import { askPeer, type PeerCall } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers } from "../membership/other-members.ts";
import type { PeerDirectory, ReachablePeer } from "../membership/peer-directory.ts";
import { countWanBytes } from "../runtime/wan-bytes.ts";
import type { TrafficCounter } from "../traffic/traffic-counter.ts";
import type { Pacer } from "../transfer/outbound/pacer.ts";
import type { OpenStream } from "../transfer/pool/connection-pool.ts";
import type { PeerPools } from "../transfer/pool/peer-pools.ts";
import type { Residency } from "../transfer/residency.ts";

type RelayDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly self: { readonly region: Region };
  readonly directory: Pick<PeerDirectory, "reachable">;
  readonly membership: Pick<Membership, "members">;
  readonly policy: Pick<PolicyView, "current">;
  readonly residency: Pick<Residency, "expectNotBarred">;
  readonly pools: Pick<PeerPools, "stream">;
  readonly pacer: Pacer;
  readonly traffic: TrafficCounter;
};

type ForwardedRead = ReadOptions & { readonly digest: Digest; readonly offset: number };

export class Relay {
  readonly #deps: RelayDeps;

  constructor(deps: RelayDeps) {
    this.#deps = deps;
  }

  reaches(caller: NodeInfo, nodes: readonly NodeId[]): readonly ReachedPeer[] {
    return this.#targetsOf(caller).filter(({ nodeInfo }) => nodes.includes(nodeInfo.node));
  }

  /** @throws {RegistryError} the member's refusal. */
  async forward(caller: NodeInfo, node: NodeId, call: ForwardedCall, signal: AbortSignal): Promise<ForwardedAnswer> {
    const target = this.#targetsOf(caller).find(({ nodeInfo }) => nodeInfo.node === node);
    const ask: PeerCall<ForwardedAnswer> = async (link, deadline) => await perform(link, call, deadline);
    const { answer = {}, failure } = await askPeer(this.#deps, target, { signal }, ask);
    if (failure?.reason === "refused" || failure?.reason === "failed") throw refusalFor(failure.error);
    return answer;
  }

  /**
   * Reads from `read.holder`. The holder paces the first leg of a background read, and this node the second.
   * @throws {RegistryError} `DENIED` if the blob may not enter this region or the caller's; the holder's refusal;
   * `UNAVAILABLE` if the holder cannot be reached.
   */
  read(caller: NodeInfo, read: ForwardedRead, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const { self, pacer } = this.#deps;
    const { digest, isBackground = false, isPiece = false } = read;
    const chunks = this.#readFromHolder(caller, read, signal);
    if (caller.region === self.region) return chunks;
    if (isBackground) return pacer.inBackground(chunks, caller.region, signal, isPiece ? digest : undefined);
    return pacer.forClient(chunks, caller.region, isPiece);
  }

  async *#readFromHolder(caller: NodeInfo, read: ForwardedRead, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { self, policy, residency, pools, telemetry, traffic } = this.#deps;
    const { digest, offset, repo, length, isBackground = false, isPiece = false } = read;
    const holder = this.#targetsOf(caller).find(({ nodeInfo }) => nodeInfo.node === read.holder);
    if (holder === undefined) throw new RegistryError("UNAVAILABLE", { digest }, { message: "no link to the holder" });

    let checkedPolicy: unknown;
    const expectAllowed = async (): Promise<void> => {
      checkedPolicy = policy.current();
      for (const region of [self.region, caller.region]) await residency.expectNotBarred(digest, region, repo);
    };
    await expectAllowed();
    const open: OpenStream = (via) =>
      holder.link.readBlob(digest, offset, signal, { ...via, repo, length, isBackground, isPiece });
    const leg = { source: holder.nodeInfo.region, target: self.region, kind: "blob" } as const;
    try {
      for await (const chunk of pools.stream(holder, open, { isBackground })) {
        countWanBytes(telemetry, leg, chunk.length);
        traffic.addCopied(repo, leg, chunk.length, !isBackground);
        if (checkedPolicy !== policy.current()) await expectAllowed();
        yield chunk;
      }
    } catch (cause) {
      throw cause instanceof PeerError ? refusalFor(cause) : cause;
    }
  }

  /** A former member gets no detour, and none leads to it. */
  #targetsOf(caller: NodeInfo): readonly ReachablePeer[] {
    const departed = formerMembers(this.#deps.membership);
    if (departed.has(caller.node)) return [];
    return this.#deps.directory.reachable().filter(({ nodeInfo }) => !departed.has(nodeInfo.node));
  }
}

async function perform(link: PeerLink, call: ForwardedCall, signal: AbortSignal): Promise<ForwardedAnswer> {
  switch (call.kind) {
    case "have":
      return { found: await link.have(call.repo, call.digests, signal, call.pinMs) };
    case "hold":
      return { isHeld: await link.hold(call.request, signal) };
    case "describeImage":
      return { image: await link.describeImage(call.repo, call.reference, signal, call.lease) };
    case "report":
      return { report: await link.report(signal, call.detail) };
    default:
      return unreachable(call);
  }
}

function refusalFor({ code = "UNAVAILABLE", message }: PeerError): RegistryError {
  return new RegistryError(code, undefined, { message });
}
