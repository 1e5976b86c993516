/** A region on one bucket, in which one node owns a layer. */
import type { BucketRequest, SimBucket } from "../../../cluster-sim/ports/sim-bucket.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { LAYER } from "./region.ts";

export const DIGEST = digestOf(LAYER);
export const RANGE = { start: 7, end: 99 };
/** Long enough for the others to declare a node dead, and to take over its share. */
export const TAKE_OVER_MS = 60_000;

/** Keeps the ring's next node from copying, so that the dead node's object stays the only one. */
export function refuseWrites(bucket: SimBucket): void {
  bucket.faults.strike = ({ operation }) => (operation === "put" || operation === "copy" ? "refused" : undefined);
}

export function ofLayer(bucket: SimBucket, wanted: BucketRequest["operation"]): readonly BucketRequest[] {
  return bucket.requests.filter(({ operation, key }) => operation === wanted && key.endsWith(DIGEST.slice(-64)));
}
