/** The `exports` section: images that are pushed to other registries. See docs/reference/edges.md. */
import { type Static, Type } from "typebox";
import { repositoryGlobField, tagGlobField } from "../../glob/glob.ts";
import { isDockerHub } from "../../oci/docker-hub.ts";
import type { RepositoryName } from "../../oci/reference.ts";
import { closedObject } from "../../yaml/fields.ts";
import { parseRule, type Rule } from "../rule.ts";
import { addressOf, projectOf, registryUrlField, type UpstreamRule, upstreamOf } from "./upstreams.ts";

export const EXPORT_RULE = closedObject({
  match: repositoryGlobField(),
  tags: Type.Optional(tagGlobField("Glob on the tag. Default: every image, tagged or not.")),
  to: registryUrlField("Scheme, host and port of the other registry, and optionally a path to put before each name."),
  overrideNever: Type.Optional(Type.Boolean({ description: "Also export repositories that a `never` rule covers." })),
});

export type ExportRule = Rule & {
  /** An origin and perhaps a path, without a slash at the end. */
  readonly to: string;
  readonly overridesNever: boolean;
};

export function parseExportRule(rule: Static<typeof EXPORT_RULE>, index: number): ExportRule {
  return { ...parseRule(rule, index), to: addressOf(new URL(rule.to)), overridesNever: rule.overrideNever === true };
}

/** Returns the name of the repository at the target. It may be too long. */
export function exportedName({ to }: ExportRule, repo: RepositoryName): string {
  const path = projectOf(new URL(to));
  return path === "" ? repo : `${path}/${repo}`;
}

/** A cached repository is not sent back to its upstream, from where it could come again under a longer name. */
export function isExported(rule: ExportRule, upstreams: readonly UpstreamRule[], repo: RepositoryName): boolean {
  if (!rule.match.matches(repo)) return false;
  const source = upstreamOf(upstreams, repo)?.rule.url;
  return source === undefined || !placeOf(`${rule.to}/${repo}`).startsWith(placeOf(source));
}

/** Says why the layers of the repository must stay in the cluster. No region is known for the target. */
export function whyBarred(rule: ExportRule, neverRules: readonly Rule[], repo: RepositoryName): string | undefined {
  const never = rule.overridesNever ? undefined : neverRules.find(({ match }) => match.matches(repo));
  return never && `replication rule ${never.number} has a never; overrideNever lets its layers leave`;
}

function placeOf(address: string): string {
  const url = new URL(`${address}/`);
  return `${isDockerHub(url.host) ? "docker.io" : url.host}${url.pathname}`;
}
