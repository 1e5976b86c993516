/**
 * GitHub and gitlab.com sign tokens for all their customers, who choose the audience, and the names of their branches,
 * workflows and environments. An OIDC rule for such an issuer must therefore pin a claim that says whose repository ran
 * the job. `job_workflow_ref` does not, because anybody may call a reusable workflow, and neither does the user, who can
 * be lured into starting a stranger's job.
 *
 * Sources: GitHub, "OpenID Connect reference"; GitLab, "OpenID Connect (OIDC) Authentication Using ID Tokens".
 */
import type { OidcRule } from "./oidc-rule.ts";

const EXACT = /^[^*]+$/;
/** `*` also matches slashes, so the owner must come first and be complete. In GitHub's `sub`, `@` and an ID may follow. */
const BELOW_OWNER = /^[^*/@]+[/@]/;
const EXACT_OR_BELOW_OWNER = /^[^*/]+(?:\/|$)/;

type PublicIssuer = {
  /** By claim, the patterns that match the repositories of only one owner. */
  readonly ownerClaims: Readonly<Record<string, RegExp>>;
  /** The keys of `sub` that are no claims. */
  readonly subjectKeys?: Readonly<Record<string, RegExp>>;
  readonly example: string;
};

const GITHUB: PublicIssuer = {
  ownerClaims: {
    repository: BELOW_OWNER,
    repository_id: EXACT,
    repository_owner: EXACT,
    repository_owner_id: EXACT,
    enterprise: EXACT,
    enterprise_id: EXACT,
    workflow_ref: BELOW_OWNER,
  },
  subjectKeys: { repo: BELOW_OWNER },
  example: "repository_owner_id: ID or repository: OWNER/NAME",
};

const GITLAB_OWNER_CLAIMS = {
  project_path: BELOW_OWNER,
  project_id: EXACT,
  namespace_path: EXACT_OR_BELOW_OWNER,
  namespace_id: EXACT,
};
const GITLAB: PublicIssuer = {
  ownerClaims: {
    // A merge request's pipeline has claims for the project that runs it, and for the one that it comes from.
    ...Object.fromEntries(
      Object.entries(GITLAB_OWNER_CLAIMS).flatMap(([name, pattern]) =>
        ["", "job_", "source_"].map((prefix) => [prefix + name, pattern]),
      ),
    ),
    // It is null unless the pipeline is defined in the project that runs it.
    ci_config_ref_uri: /^gitlab\.com\/[^*/]+\//,
  },
  example: "project_path: GROUP/NAME or namespace_path: GROUP",
};

const PUBLIC_ISSUERS: ReadonlyMap<string, PublicIssuer> = new Map([
  ["token.actions.githubusercontent.com", GITHUB],
  ["gitlab.com", GITLAB],
]);

export function isPublicIssuer(issuer: string): boolean {
  return publicIssuerOf(issuer) !== undefined;
}

/** Completes "the claims …" if they match tokens of any customer of a public issuer; otherwise `undefined`. */
export function missingOwnerProblem({ issuer, claims }: Pick<OidcRule, "issuer" | "claims">): string | undefined {
  const known = publicIssuerOf(issuer);
  if (known === undefined) return undefined;
  const { ownerClaims, subjectKeys, example } = known;
  if (namesOwner(Object.entries(claims), ownerClaims)) return undefined;
  if (namesOwner(subjectPairs(claims["sub"]), { ...ownerClaims, ...subjectKeys })) return undefined;
  return `must name an owner or a repository, because ${issuer} signs tokens for all its customers; add ${example}, without * in the owner`;
}

/** An issuer with a path belongs to one customer, as `https://token.actions.githubusercontent.com/ENTERPRISE` does. */
function publicIssuerOf(issuer: string): PublicIssuer | undefined {
  const url = URL.parse(issuer);
  return url !== null && /^\/*$/.test(url.pathname) ? PUBLIC_ISSUERS.get(url.hostname.replace(/\.$/, "")) : undefined;
}

function namesOwner(pairs: readonly (readonly [string, unknown])[], owners: PublicIssuer["ownerClaims"]): boolean {
  return pairs.some(
    ([name, pattern]) =>
      Object.hasOwn(owners, name) && typeof pattern === "string" && owners[name]?.test(pattern) === true,
  );
}

/** `sub` is `KEY:VALUE:KEY:VALUE…`. The customer may choose the keys, but no value contains a colon. */
function subjectPairs(pattern: unknown): readonly (readonly [string, unknown])[] {
  const parts = typeof pattern === "string" ? pattern.split(":") : [];
  return parts.flatMap((key, at) => (at % 2 === 0 ? [[key, parts[at + 1]] as const] : []));
}
