/** The `upstreams` section: other registries whose images are fetched on a miss. See docs/reference/upstreams.md. */
import { type Static, type TString, Type } from "typebox";
import type { UpstreamJson } from "../../api/upstreams.ts";
import { secretNameField } from "../../auth/secret-name.ts";
import { UPSTREAM_ACTOR_PREFIX } from "../../crdt/register.ts";
import { compileGlob, type Glob, repositoryGlobField } from "../../glob/glob.ts";
import { ACTOR_LENGTH_MAX } from "../../limits.ts";
import { isDockerHub } from "../../oci/docker-hub.ts";
import { RegistryError } from "../../oci/errors.ts";
import { isRepositoryName, type RepositoryName, type Tag } from "../../oci/reference.ts";
import { closedObject, durationField, millisecondsOf } from "../../yaml/fields.ts";
import { firstMatch, parseRule, type Rule } from "../rule.ts";
import { FOLLOW_RULE, type FollowRule, parseFollowRule } from "./follow.ts";

const DEFAULT_TAG_TTL = "5m";
const FOLLOW_RULES_MAX = 500;
/** Writes to the cache have the prefix in their actor name, whose length is limited. */
const PREFIX_LENGTH_MAX = ACTOR_LENGTH_MAX - UPSTREAM_ACTOR_PREFIX.length;

/** A wrong `prefix` or `url` is not quoted, because it may hold a password. */
export const UPSTREAM_RULE = closedObject({
  prefix: Type.Refine(
    Type.String({ maxLength: PREFIX_LENGTH_MAX, description: "The upstream's repositories appear below this name." }),
    (prefix) => isRepositoryName(prefix),
    () =>
      'must be the start of a repository name, such as "docker.io": lower case, without a port, glob or final slash',
  ),
  url: registryUrlField("Scheme, host and port of the upstream, and optionally the path of a project there."),
  credentialsSecret: Type.Optional(secretNameField("The secret with USER:PASSWORD for the upstream.")),
  allow: Type.Optional(repositoryGlobField()),
  tagTtl: Type.Optional(durationField({ description: `How long a tag is cached. Default: ${DEFAULT_TAG_TTL}.` })),
  unusedFor: Type.Optional(durationField({ description: "Delete an image this long after its last pull." })),
  default: Type.Optional(Type.Boolean({ description: "Serve it without the prefix at the mirror address." })),
  follow: Type.Optional(
    Type.Array(FOLLOW_RULE, { maxItems: FOLLOW_RULES_MAX, description: "What is copied before anybody pulls it." }),
  ),
});

/** `match` also matches the bare prefix, which is not a cached repository, so use `upstreamOf` for lookups. */
export type UpstreamRule = Rule & {
  /** Empty only for the hub of an edge, which covers every name and comes last. */
  readonly prefix: string;
  /** The base URL, with an optional project path and no trailing slash. */
  readonly url: string;
  readonly credentialsSecret: string | undefined;
  /** Matched against the repository name at the upstream. */
  readonly allow: Glob;
  readonly tagTtlMs: number;
  readonly unusedForMs: number | undefined;
  readonly isDefault: boolean;
  /** The first rule that matches a tag applies to it. */
  readonly follow: readonly FollowRule[];
};

export type ExpiringUpstream = UpstreamRule & { readonly unusedForMs: number };

export type UpstreamRepository = {
  readonly rule: UpstreamRule;
  readonly repo: RepositoryName;
  /** The repository's name at the upstream, below the path of its `url`. */
  readonly remote: RepositoryName;
};

export function parseUpstreamRule(rule: Static<typeof UPSTREAM_RULE>, index: number): UpstreamRule {
  const { prefix, url, allow = "**", tagTtl = DEFAULT_TAG_TTL, unusedFor, follow = [] } = rule;
  const isOfDockerHub = isDockerHub(prefix) || isDockerHub(new URL(url).host);
  return {
    ...parseRule({ match: prefix === "" ? "**" : `${prefix}/**` }, index),
    prefix,
    url: addressOf(new URL(url)),
    credentialsSecret: rule.credentialsSecret,
    allow: compileGlob(allow),
    tagTtlMs: millisecondsOf(tagTtl),
    unusedForMs: unusedFor === undefined ? undefined : millisecondsOf(unusedFor),
    isDefault: rule.default === true,
    follow: follow.map((one, at) => parseFollowRule(one, at, isOfDockerHub)),
  };
}

/** Whether the upstream is an edge's hub, which comes from `serve --follow` and not from the policy. */
export function isHub({ prefix }: Pick<UpstreamRule, "prefix">): boolean {
  return prefix === "";
}

/** Whether the repository is outside the `match` of this edge. */
export function isUnfollowed(from: UpstreamRepository | undefined): boolean {
  return from !== undefined && isHub(from.rule) && !from.rule.allow.matches(from.remote);
}

/** An edge serves only what it follows, because the rest would no longer be updated or pruned. @throws {RegistryError} */
export function expectFollowed(from: UpstreamRepository | undefined): void {
  if (from === undefined || !isUnfollowed(from)) return;
  const message = `this edge follows only ${from.rule.allow.pattern} of its hub`;
  throw new RegistryError("DENIED", { repository: from.repo }, { message });
}

/** What messages, headers and metrics call the upstream: its prefix, or the host of a hub. */
export function upstreamName(rule: Pick<UpstreamRule, "prefix" | "url">): string {
  return isHub(rule) ? new URL(rule.url).host : rule.prefix;
}

/** The reverse of `upstreamOf`. Returns `undefined` if the name would be too long here. */
export function cachedAs(rule: UpstreamRule, remote: RepositoryName): UpstreamRepository | undefined {
  const repo = rule.prefix === "" ? remote : `${rule.prefix}/${remote}`;
  return isRepositoryName(repo) ? { rule, repo, remote } : undefined;
}

/** Finds the upstream whose prefix covers the repository, whether or not `allow` admits it. */
export function upstreamOf(rules: readonly UpstreamRule[], repo: RepositoryName): UpstreamRepository | undefined {
  for (const rule of rules) {
    if (isHub(rule)) return { rule, repo, remote: repo };
    if (!repo.startsWith(rule.prefix) || repo[rule.prefix.length] !== "/") continue;
    const remote = repo.slice(rule.prefix.length + 1);
    if (isRepositoryName(remote)) return { rule, repo, remote };
  }
  return undefined;
}

/** Returns the rule that follows the tag, if any. */
export function followRuleOf(from: UpstreamRepository | undefined, tag: Tag): FollowRule | undefined {
  const rule = from && firstMatch(from.rule.follow, from.remote, tag);
  return rule !== undefined && from?.rule.allow.matches(from.remote) === true ? rule : undefined;
}

/** Returns the upstream whose `unusedFor` takes the place of the retention rules in the repository. */
export function expiringUpstreamOf(rules: readonly UpstreamRule[], repo: RepositoryName): ExpiringUpstream | undefined {
  const rule = upstreamOf(rules, repo)?.rule;
  return rule !== undefined && isExpiring(rule) ? rule : undefined;
}

export function isExpiring(rule: UpstreamRule): rule is ExpiringUpstream {
  return rule.unusedForMs !== undefined;
}

export function upstreamJson({ prefix, url, isDefault, tagTtlMs, unusedForMs }: UpstreamRule): UpstreamJson {
  return { prefix, url, default: isDefault, tagTtlMs, ...(unusedForMs === undefined ? {} : { unusedForMs }) };
}

/** Returns the URL's project path, which prefixes repository names at the upstream, or "". */
export function projectOf({ pathname }: URL): string {
  return pathname.slice(1).replace(/\/$/, "");
}

export function registryUrlField(description: string): TString {
  return Type.Refine(
    Type.String({ description }),
    (url) => problemOfUrl(url) === undefined,
    (url) => problemOfUrl(url) ?? "",
  );
}

export function addressOf(url: URL): string {
  return projectOf(url) === "" ? url.origin : `${url.origin}/${projectOf(url)}`;
}

function problemOfUrl(text: string): string | undefined {
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol) || url.href !== `${url.origin}${url.pathname}`) {
    return 'must be an address such as "https://ghcr.io", without a query or credentials (use credentialsSecret or upstreamAuthFile for those)';
  }
  const project = projectOf(url);
  // The mirror settings of containerd have these forms, which lead to the API and not to a project.
  const isApiPath = /^(?:v2|artifactory\/api)(?:\/|$)/.test(project);
  if (url.pathname === "/" || (isRepositoryName(project) && !isApiPath)) return undefined;
  return 'must have its path as in the name of an image, such as "https://harbor.example.com/hub": lower case, without /v2 or /artifactory/api/docker';
}
