/** Requests to an upstream registry, other than blob reads, in a form that a peer can make on this node's behalf. */
import type { UpstreamError } from "../../shared/cluster/upstream-error.ts";
import type { JsonObject } from "../../shared/encoding/json.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference, RepositoryName, Tag } from "../../shared/oci/reference.ts";
import type { UpstreamManifest } from "./upstreams.ts";

/** `method` names a method of `Upstreams`. `isFollowing` marks background mirroring, which is not counted as a pull. */
export type UpstreamQuery =
  | { readonly method: "resolve" | "manifest"; readonly reference: Reference; readonly isFollowing?: boolean }
  | { readonly method: "tags" }
  | { readonly method: "catalog" }
  | { readonly method: "referrers"; readonly subject: Digest; readonly isFollowing?: boolean };

/** Sent via a peer, which checks `url` against its policy. `repo` has the upstream prefix; `catalog` uses only that. */
export type ProxiedQuery = UpstreamQuery & { readonly repo: RepositoryName; readonly url: string };

/** Has the field for the request's method, or `failure`, or no field if the upstream answered "not found". */
export type UpstreamResult = {
  readonly digest?: Digest | undefined;
  readonly manifest?: UpstreamManifest | undefined;
  readonly tags?: readonly Tag[] | undefined;
  readonly referrers?: readonly JsonObject[] | undefined;
  readonly catalog?: readonly RepositoryName[] | undefined;
  readonly failure?: UpstreamError | undefined;
};
