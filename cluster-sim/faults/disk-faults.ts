/**
 * Faults of a machine's disk and store. After a slow or full disk the node goes on by itself. After a failed write it
 * fences itself and may exit; it is restarted when the disk works again.
 *
 * Rot spares the last good copy: a blob rots only while another machine holds it intact. Otherwise a loss would be the
 * fault of this file and not of the nodes. Source: TigerBeetle's fault atlas.
 */

import type { NodeId } from "../../shared/cluster/identity.ts";
import { unreachable } from "../../shared/invariant.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { NodeHost } from "../host/node-host.ts";
import { type StorageFault, WELL } from "../host/storage-fault.ts";
import type { Prng } from "../prng.ts";
import type { World } from "../world.ts";
import type { Span } from "./lines.ts";

const STORAGE_FAULTS = {
  "slow sync": [{ syncMs: 400 }, { syncMs: 10_000 }],
  full: [{ isFull: true }],
  "read-only": [{ isReadOnly: true }],
  "unreadable store": [{ kvReadErrors: 0.05 }],
  misread: [{ kvMisreads: 0.05 }],
  "unwritable store": [{ kvWriteErrors: 1 }, { kvWriteErrors: 0.2 }],
  "unreadable blobs": [{ blobReadErrors: 0.2 }],
  "unwritable blobs": [{ blobWriteErrors: 0.2 }, { blobWriteErrors: 1 }],
} as const satisfies Record<string, readonly Partial<StorageFault>[]>;

export const STORAGE_FAULT_NAMES = [
  "slow sync",
  "full",
  "read-only",
  "unreadable store",
  "misread",
  "unwritable store",
  "unreadable blobs",
  "unwritable blobs",
] as const satisfies readonly (keyof typeof STORAGE_FAULTS)[];

export type DiskFault =
  | {
      readonly kind: "ailment";
      readonly name: keyof typeof STORAGE_FAULTS;
      readonly atMs: number;
      readonly forMs: number;
      readonly node: NodeId;
      readonly ailment: Partial<StorageFault>;
    }
  /**
   * Each blob that another machine holds as well rots with probability `share`: a bit of it flips, or, with
   * `isMisdirected`, it gets the bytes of another blob.
   */
  | {
      readonly kind: "rot";
      readonly atMs: number;
      readonly node: NodeId;
      readonly share: number;
      readonly isMisdirected?: boolean;
    };

type DiskFaultKind = DiskFault["kind"];

const STORAGE_FAULT_MS_MAX = 6_000;
const CORRUPTION_SHARES = [0.2, 1] as const;

export function drawDiskFault(prng: Prng, kind: DiskFaultKind, node: NodeId, { atMs, forMs }: Span): DiskFault {
  switch (kind) {
    case "ailment": {
      const name = prng.pick(STORAGE_FAULT_NAMES);
      const ailment = prng.pick<Partial<StorageFault>>(STORAGE_FAULTS[name]);
      return { kind, name, atMs, forMs: Math.min(forMs, STORAGE_FAULT_MS_MAX), node, ailment };
    }
    case "rot":
      return { kind, atMs, node, share: prng.pick(CORRUPTION_SHARES), isMisdirected: prng.branch("rot").chance(0.3) };
    default:
      return unreachable(kind);
  }
}

/** An ailment that lasts so long that others come to depend on a node whose store is ahead of what it counts as held. */
export function drawLateStore(prng: Prng, node: NodeId, span: Span): DiskFault {
  const lasting = { kind: "ailment", ...span, node } as const;
  return prng.chance(0.7)
    ? { ...lasting, name: "unwritable store", ailment: { kvWriteErrors: 1 } }
    : { ...lasting, name: "slow sync", ailment: { syncMs: 2_000 } };
}

export function tellDiskFault(fault: DiskFault): string {
  switch (fault.kind) {
    case "ailment":
      return `disk of ${fault.node}: ${fault.name} ${JSON.stringify(fault.ailment)} for ${Math.round(fault.forMs)} ms`;
    case "rot":
      return `disk of ${fault.node} ${fault.isMisdirected === true ? "mixes up" : "rots"}, ${fault.share} of what others hold too`;
    default:
      return unreachable(fault);
  }
}

export type DiskFaultsDeps = {
  readonly world: World;
  readonly hosts: ReadonlyMap<NodeId, NodeHost>;
  readonly note: (subject: string, event: string) => void;
  readonly onFailure: (what: string, cause: unknown) => void;
};

export function strikeDisk(fault: DiskFault, { world, hosts, note, onFailure }: DiskFaultsDeps): void {
  const host = hosts.get(fault.node);
  if (host === undefined || host.isGone) return;
  switch (fault.kind) {
    case "ailment":
      host.fallIll({ ...WELL, ...fault.ailment });
      world.after(fault.forMs, () => {
        host.recover().catch((cause: unknown) => onFailure(`${fault.node} could not recover`, cause));
      });
      return;
    case "rot": {
      // A node that is leaving may have been promised the very copy that would rot.
      const others = [...hosts.values()].filter(
        (other) => other !== host && !other.isGone && other.completedLeaves === 0,
      );
      const prng = world.prngFor(`rot of ${fault.node} at ${fault.atMs}`);
      const isCorrupt = (digest: Digest): boolean =>
        prng.chance(fault.share) && others.some((other) => other.holdsWhole(digest));
      const corrupt = host.rot(isCorrupt, fault.isMisdirected === true ? "misdirected" : "bit");
      note(fault.node, `${corrupt} blobs have rotted`);
      return;
    }
    default:
      unreachable(fault);
  }
}
