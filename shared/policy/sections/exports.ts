/** The `exports` section: images that are pushed to other registries. See docs/reference/edges.md. */
import { type Static, Type } from "typebox";
import { secretNameField } from "../../auth/secret-name.ts";
import { repositoryGlobField, tagGlobField } from "../../glob/glob.ts";
import { isDockerHub } from "../../oci/docker-hub.ts";
import { isRepositoryName, type RepositoryName } from "../../oci/reference.ts";
import { closedObject } from "../../yaml/fields.ts";
import { parseRule, type Rule } from "../rule.ts";
import { addressOf, projectOf, registryUrlField, type UpstreamRule, upstreamOf } from "./upstreams.ts";

export const EXPORT_RULE = closedObject({
  match: repositoryGlobField(),
  tags: Type.Optional(tagGlobField("Glob on the tag. Default: every image, tagged or not.")),
  stripPrefix: Type.Optional(
    Type.Refine(
      Type.String({ description: "The start of `match`, which is left out of each name at the other registry." }),
      (prefix) => isRepositoryName(prefix),
      () => 'must be the start of a repository name, such as "prod": lower case, without a glob or final slash',
    ),
  ),
  to: registryUrlField("Scheme, host and port of the other registry, and optionally a path to put before each name."),
  credentialsSecret: Type.Optional(secretNameField("The secret with USER:PASSWORD for the other registry.")),
  overrideNever: Type.Optional(Type.Boolean({ description: "Also export repositories that a `never` rule covers." })),
  overwrite: Type.Optional(Type.Boolean({ description: "Also replace tags that somebody else has set there." })),
});

export type ExportRule = Rule & {
  /** The target's base URL, with an optional path and no trailing slash. */
  readonly to: string;
  readonly credentialsSecret: string | undefined;
  /** Complete path components, without a trailing slash. */
  readonly stripPrefix: string | undefined;
  readonly overridesNever: boolean;
  readonly overwrites: boolean;
};

export function parseExportRule(rule: Static<typeof EXPORT_RULE>, index: number): ExportRule {
  const { to, stripPrefix, overrideNever, overwrite } = rule;
  return {
    ...parseRule(rule, index),
    to: addressOf(new URL(to)),
    credentialsSecret: rule.credentialsSecret,
    stripPrefix,
    overridesNever: overrideNever === true,
    overwrites: overwrite === true,
  };
}

/** Returns the name of the repository at the target. It may be too long, and is `undefined` for the prefix itself. */
export function exportedName(rule: ExportRule, repo: RepositoryName): string | undefined {
  const { removed, added } = renamingOf(rule);
  return repo.startsWith(removed) ? `${added}${repo.slice(removed.length)}` : undefined;
}

/** The prefixes that the rule removes from and adds to each name. Each is empty or ends with a slash. */
export function renamingOf({ to, stripPrefix }: ExportRule): { readonly removed: string; readonly added: string } {
  const path = projectOf(new URL(to));
  return { removed: stripPrefix === undefined ? "" : `${stripPrefix}/`, added: path === "" ? "" : `${path}/` };
}

/** Returns the canonical host, which is the same for all of Docker Hub's aliases. */
export function registryOf(address: string): string {
  const { host } = new URL(address);
  return isDockerHub(host) ? "docker.io" : host;
}

/** A cached repository is not sent back to its upstream, which could loop, with a longer name each time. */
export function isExported(rule: ExportRule, upstreams: readonly UpstreamRule[], repo: RepositoryName): boolean {
  if (!rule.match.matches(repo)) return false;
  const source = upstreamOf(upstreams, repo)?.rule.url;
  if (source === undefined) return true;
  return !`${registryOf(rule.to)}/${exportedName(rule, repo) ?? ""}/`.startsWith(canonicalPrefix(source));
}

/** Explains why a `never` rule forbids the export. Any such rule does, because the target's region is unknown. */
export function whyBarred(rule: ExportRule, neverRules: readonly Rule[], repo: RepositoryName): string | undefined {
  const never = rule.overridesNever ? undefined : neverRules.find(({ match }) => match.matches(repo));
  return never && `replication rule ${never.number} has a never; overrideNever lets its layers leave`;
}

function canonicalPrefix(address: string): string {
  return `${registryOf(address)}${new URL(`${address}/`).pathname}`;
}
