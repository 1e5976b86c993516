import type { RepositoryName } from "../../shared/oci/reference.ts";

/** The credentials that a rule has from the secret of the name `secret`. They take the place of `upstreamAuthFile`. */
export type RegistryLogin = { readonly secret: string; readonly username: string; readonly password: string };

/** A repository at another registry. `url` is the scheme, host and port; `repo` is the repository's name there. */
export type UpstreamSource = {
  readonly url: string;
  readonly remote: RepositoryName;
  readonly login?: RegistryLogin;
  /** Set for background syncs: a Meridian upstream counts no pull, and `referrers` skips the fallback tag. */
  readonly isFollowing?: boolean | undefined;
};

/** A registry, or one project of it. Repository names are returned without the project prefix. */
export type UpstreamRoot = { readonly url: string; readonly project: string; readonly login?: RegistryLogin };
