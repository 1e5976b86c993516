/**
 * The default `repository` of a keyless signer. In GitHub Actions the identity is the workflow that signed, which
 * anybody's repository may be able to call, so only repositories of the workflow's owner count. Other signers need no
 * default: GitLab issues no identity for a pipeline that another project defines, and an e-mail address has no repository.
 */
import { isPublicIssuer } from "../auth/public-issuers.ts";
import { sha256 } from "../encoding/sha256.ts";
import type { Glob } from "../glob/glob.ts";

/** GitHub's cloud, with or without an enterprise's name, and GitHub Enterprise Server. */
const GITHUB_ISSUER = /^https:\/\/token\.actions\.|\/_services\/token$/;
const OWNER_URL = /^https?:\/\/[^/*{]+\/[^/*{]+(?=\/)/;
const FIRST_ALTERNATIVES = /^([^*{]*)\{([^}]*)\}(.*)$/;
/** Each list of alternatives multiplies the number of patterns. */
const EXPANSIONS_MAX = 1_000;
const LIST_LENGTH_MAX = 1_024;

/** For an identity that leaves the owner open, at an issuer where anybody can become an owner. */
export const NO_REPOSITORY: Glob = { pattern: "", matches: () => false };

/** `identity` is a valid identity glob. Returns `undefined` if every repository counts. */
export function defaultRepository(issuer: string, identity: string): Glob | undefined {
  if (!GITHUB_ISSUER.test(issuer) && !identity.includes("/.github/workflows/")) return undefined;
  // GitHub ignores case in names, so a workflow's URL and its caller's may spell one owner differently.
  const owners = ownersIn(identity.toLowerCase());
  if (owners === undefined) return isPublicIssuer(issuer) ? NO_REPOSITORY : undefined;
  const list = owners.join();
  // The pattern is only compared and hashed, and a list can be a thousand times as long as its identity.
  const listed = list.length > LIST_LENGTH_MAX ? sha256(Buffer.from(list)).toString("hex") : list;
  return {
    pattern: `${owners.length === 1 ? list : `{${listed}}`}/*`,
    matches: (repository) => owners.includes(OWNER_URL.exec(repository.toLowerCase())?.[0] ?? ""),
  };
}

/** Returns the URLs of the owners; `undefined` if any alternative has a wildcard in or before its owner. */
function ownersIn(identity: string): readonly string[] | undefined {
  const owners = new Set<string>();
  const patterns = [identity];
  for (const pattern of patterns) {
    const owner = OWNER_URL.exec(pattern)?.[0];
    if (owner !== undefined) {
      owners.add(owner);
      continue;
    }
    const [, before, alternatives, after] = FIRST_ALTERNATIVES.exec(pattern) ?? [];
    if (alternatives === undefined || patterns.length > EXPANSIONS_MAX) return undefined;
    patterns.push(...alternatives.split(",").map((one) => `${before}${one}${after}`));
  }
  return [...owners];
}
