/**
 * Wires the copying of blobs whose manifest has yet to be pushed. Nothing here is retried, because
 * the reconciler copies whatever is missing when the manifest arrives. See docs/reference/transfers.md.
 *
 * Early copies obey quotas and `never`, and bandwidth limits unless a paced upload needs them. A push that never sends
 * its manifest leaves unfinished uploads on every node that copied them.
 */
import type { Uploads } from "../../storage/uploads/uploads.ts";
import type { Placement } from "../placement/placement.ts";
import { AcceptOffers, type AcceptOffersDeps } from "./accept-offers.ts";
import { OfferUploads, type OfferUploadsDeps } from "./offer-uploads.ts";

type FromPlacement = "map" | "queue";

export type EarlyCopyDeps = Omit<OfferUploadsDeps & AcceptOffersDeps, FromPlacement> & {
  readonly uploads: Pick<Uploads, "observe">;
  readonly placement: Pick<Placement, FromPlacement>;
};

export type EarlyCopy = {
  readonly offerUploads: Pick<OfferUploads, "read" | "report" | "onMounted">;
  readonly acceptOffers: Pick<AcceptOffers, "run">;
};

export function createEarlyCopy(deps: EarlyCopyDeps): EarlyCopy {
  const { map, queue } = deps.placement;
  const offerUploads = new OfferUploads({ ...deps, map });
  deps.uploads.observe(offerUploads);
  return { offerUploads, acceptOffers: new AcceptOffers({ ...deps, map, queue }) };
}
