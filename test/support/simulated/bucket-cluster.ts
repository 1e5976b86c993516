/** Simulated nodes that keep their blobs in one bucket. The prefix of `eu-1` is `eu-1/`. */
import { fixtureDigest } from "../../../cluster-sim/fixture-digest.ts";
import { SimBucket } from "../../../cluster-sim/ports/sim-bucket.ts";
import { SimDiskCache } from "../../../cluster-sim/ports/sim-disk-cache.ts";
import { type ClusterSettings, type Member, SimCluster } from "./sim-cluster.ts";

type BucketSettings = ClusterSettings & {
  /** The nodes that keep their blobs on disk. */
  readonly onDisk?: readonly string[];
  /** False for nodes without a disk cache. */
  readonly hasDiskCache?: boolean;
  /** Precedes each prefix. A reclaim needs the cluster's name there, as on S3. */
  readonly root?: string;
  /** Sets faults before the nodes start. */
  readonly prepare?: (bucket: SimBucket) => void;
};

export type BucketCluster = {
  readonly cluster: SimCluster;
  readonly bucket: SimBucket;
  /** The disk cache of each node's last process. */
  readonly caches: ReadonlyMap<string, SimDiskCache | undefined>;
  /** Returns the nodes below whose prefix the blob lies. */
  readonly owners: (blob: Buffer) => readonly string[];
};

/** Resolves when the nodes have found each other's prefixes. A member that is started again keeps its prefix. */
export async function startOnBucket(names: readonly string[], settings: BucketSettings = {}): Promise<BucketCluster> {
  const { onDisk = [], hasDiskCache = true, root = "", prepare } = settings;
  const directories = new WeakMap<Member, { isMarked: boolean }>();
  const caches = new Map<string, SimDiskCache | undefined>();
  const portsOf = (member: Member, isDead: () => boolean) => {
    if (onDisk.includes(member.name)) return {};
    const directory = directories.getOrInsert(member, { isMarked: false });
    const diskCache = hasDiskCache ? new SimDiskCache() : undefined;
    caches.set(member.name, diskCache);
    return { ...bucket.connect({ prefix: `${root}${member.name}/`, directory, isDead }), diskCache };
  };
  const cluster = SimCluster.unstarted(names);
  const bucket = new SimBucket(cluster.world);
  prepare?.(bucket);
  await cluster.startAll({ ...settings, portsOf });
  const owners = (blob: Buffer) =>
    bucket.prefixesWith(fixtureDigest(blob)).map((prefix) => prefix.slice(root.length, -1));
  return { cluster, bucket, caches, owners };
}
