import { randomUUID } from "node:crypto";
import { blobPathOf, SimBucket } from "../../cluster-sim/ports/sim-bucket.ts";
import { SimDisk } from "../../cluster-sim/ports/sim-disk.ts";
import { blobStoreContract } from "./blob-store-contract.ts";
import { type NodeOnBucket, sharedBucketContract } from "./shared-bucket-contract.ts";

const bucket = new SimBucket();

function open(): NodeOnBucket {
  const prefix = `${randomUUID()}/`;
  const { blobStore, ownPrefix, sharedBucket } = bucket.connect({ prefix, directory: { isMarked: false } });
  return {
    store: blobStore,
    shared: sharedBucket,
    ownPrefix,
    disk: new SimDisk(),
    damage: async (digest, bytes) => bucket.store(prefix + blobPathOf(digest), bytes),
    plant: async (path, bytes) => bucket.store(prefix + path, bytes),
    dispose: async () => undefined,
  };
}

blobStoreContract("a simulated bucket", async () => open());
sharedBucketContract("a simulated bucket", open);
