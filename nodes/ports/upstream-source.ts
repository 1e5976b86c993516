import type { RepositoryName } from "../../shared/oci/reference.ts";

/** A repository at another registry. `url` is the scheme, host and port; `repo` is the repository's name there. */
export type UpstreamSource = {
  readonly url: string;
  readonly remote: RepositoryName;
  /** Set for background syncs: a Meridian upstream counts no pull, and `referrers` skips the fallback tag. */
  readonly isFollowing?: boolean | undefined;
};

/** A registry, or one project of it. Repository names are returned without the project prefix. */
export type UpstreamRoot = { readonly url: string; readonly project: string };
