/** Tracks each member's blob store version, which changes when it loses a blob. A change forces a full recount. */
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { type ClusterMember, isBelievedAlive } from "../../../shared/cluster/member.ts";
import type { Clock } from "../../ports/clock.ts";
import type { NodeReport } from "../../ports/peers.ts";
import type { ImageFeed } from "../images/image-feed.ts";
import { blobStoreVersion } from "../placement/store-report.ts";

/** A member that is absent for longer is dropped from the baseline. */
export const ABSENCE_MS_MAX = 120_000;

export type Reports = readonly { readonly node: NodeId; readonly report: NodeReport | undefined }[];

export class CensusBaseline {
  #versions: ReadonlyMap<string, string>;
  #absentSinceMs: number | undefined;

  constructor(feed: Pick<ImageFeed, "persistOnStop">, clock: Clock) {
    const versions = feed.persistOnStop("census", () => Object.fromEntries(this.#versions));
    const { atMs } = feed.persistOnStop("census stop", () => ({ atMs: `${clock.wallMs()}` }));
    // During a long stop, members may have evicted copies under a policy that this node never gets to see.
    const isRecent = Math.abs(clock.wallMs() - Number(atMs)) < ABSENCE_MS_MAX;
    this.#versions = new Map(isRecent ? Object.entries(versions) : []);
  }

  /** Returns how long some member of the baseline has been absent; `undefined` if none is. */
  absenceMs(reports: Reports, members: readonly ClusterMember[], nowMs: number): number | undefined {
    const absent = [
      ...reports.filter(({ report }) => report === undefined),
      ...members.filter(({ node, status }) => !isBelievedAlive(status) && reports.some((one) => one.node === node)),
    ];
    // Without a baseline, as just after a crash, the first count should wait for the members that are still connecting.
    const isAnyAwaited = absent.some(({ node }) => this.#versions.size === 0 || this.#versions.has(node));
    this.#absentSinceMs = isAnyAwaited ? (this.#absentSinceMs ?? nowMs) : undefined;
    return this.#absentSinceMs === undefined ? undefined : nowMs - this.#absentSinceMs;
  }

  /** Makes the responding members the new baseline. Returns true if the set is unchanged and none has lost a blob. */
  adopt(reports: Reports): boolean {
    const before = this.#versions;
    const stores = reports.flatMap(({ node, report }) => {
      if (report === undefined) return [];
      const { blobLosses = 0, resumedVersion } = report.placement ?? {};
      const version = blobStoreVersion(report.nodeInfo.nonce, blobLosses);
      const known = before.get(node);
      // A restart changes the version, so a member also reports the one from its last clean stop.
      const isResumed = known !== undefined && known === resumedVersion && blobLosses === 0;
      return [{ node, version, isIntact: known === version || isResumed }];
    });
    this.#versions = new Map(stores.map(({ node, version }) => [node, version]));
    return stores.length === before.size && stores.every(({ isIntact }) => isIntact);
  }
}
