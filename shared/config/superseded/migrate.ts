/** Turns the superseded keys of all nodes into the sections that replace them. It never chooses between differing settings. */

import type { IssuerKey } from "../../auth/oidc-rule.ts";
import type { OidcSectionRule } from "../../auth/oidc-section.ts";
import { missingOwnerProblem } from "../../auth/public-issuers.ts";
import type { SsoSection } from "../../auth/sso-section.ts";
import { defined } from "../../defined.ts";
import { isSameJson } from "../../encoding/same-json.ts";
import { REJECT_ON_DEFAULT, type WebhookRule } from "../../policy/sections/webhooks.ts";
import type { NodeConfig } from "../sections.ts";
import { oidcSectionOf } from "./oidc.ts";
import { ssoKeysDropped, ssoSectionOf } from "./sso.ts";
import { describeNodeWebhook, sendingOfNodeWebhook, type WebhookConfig, webhookKeysDropped } from "./webhooks.ts";

const SSO_SECRET = "sso-client";
/** Leaves room for a number and the longest suffix in the name of a secret. */
const HOST_NAME_LENGTH_MAX = 40;

export type NodeFile = { readonly file: string; readonly config: NodeConfig };

/** `paths` are the files that hold the value at the nodes. The first belongs to the configuration `of`. */
export type MigratedSecret = { readonly name: string } & (
  | { readonly of: string; readonly paths: readonly string[] }
  | { readonly value: string }
);

export type Migration = {
  readonly secrets: MigratedSecret[];
  readonly access: { oidc?: OidcSectionRule[]; sso?: SsoSection };
  readonly policy: { webhooks?: WebhookRule[] };
  /** What is in the sections, and will work differently. */
  readonly warnings: string[];
  /** What is left out of the sections, because the nodes differ in it. */
  readonly conflicts: string[];
};

type Found<Value> = { readonly file: string; readonly value: Value };

/** `keysIn` returns the keys of a `jwksFile`. */
export function migrate(files: readonly NodeFile[], keysIn: (path: string) => readonly IssuerKey[]): Migration {
  // A cluster tries its members' rules in the order of their names, so this order gives no token another account.
  const nodes = files.toSorted((left, right) => (left.config.node < right.config.node ? -1 : 1));
  const migration: Migration = { secrets: [], access: {}, policy: {}, warnings: [], conflicts: [] };
  migrateOidc(nodes, keysIn, migration);
  migrateSso(nodes, migration);
  migrateWebhooks(nodes, migration);
  return migration;
}

function migrateOidc(nodes: readonly NodeFile[], keysIn: (path: string) => readonly IssuerKey[], into: Migration) {
  const found = findIn(nodes, ({ auth }) => oidcSectionOf(auth?.oidc ?? [], keysIn));
  for (const same of groupEqual(found, isSameJson)) {
    const rule = same[0].value;
    const subject = `the OIDC rule ${rule.name} for ${rule.issuer}`;
    const ownerless = missingOwnerProblem(rule);
    if (ownerless === undefined) {
      (into.access.oidc ??= []).push(rule);
      into.warnings.push(
        ...partialWarnings(nodes, same, subject, "if you have removed it from the others, delete it from the section"),
      );
    } else {
      into.warnings.push(`${subject} is left out, because it admits nobody: its claims ${ownerless}`);
    }
  }
}

function migrateSso(nodes: readonly NodeFile[], into: Migration): void {
  const found = findIn(nodes, ({ auth }) => (auth?.sso === undefined ? [] : [auth.sso]));
  const sections = found.map(({ file, value }) => {
    const { consoleUrls: _, ...sso } = value;
    return { file, value: ssoSectionOf(sso, SSO_SECRET) };
  });
  const section = agreed(sections, ssoKeysDropped, "auth.sso", into);
  if (section === undefined) return;

  // A list in the section replaces the default at every node, so it has to name the addresses of those that had none.
  const hasConsoleUrls = found.some(({ value }) => value.consoleUrls !== undefined);
  const consoles = findIn(nodes, ({ auth, advertise }) => {
    const own = [advertise.shared, advertise.registry].filter((url) => url !== undefined);
    return auth?.sso === undefined ? [] : (auth.sso.consoleUrls ?? own);
  });
  const consoleUrls = hasConsoleUrls ? [...new Set(consoles.map(({ value }) => value))] : undefined;
  into.access.sso = { ...section, ...defined({ consoleUrls }) };
  addFileSecret(SSO_SECRET, found, ({ clientSecretFile }) => clientSecretFile, into);
  into.warnings.push(...partialWarnings(nodes, found, "auth.sso", "the section lets people log in at every node"));
}

function migrateWebhooks(nodes: readonly NodeFile[], into: Migration): void {
  const names = new Set<string>();
  const found = findIn(nodes, ({ webhooks }) => webhooks);
  for (const same of groupEqual(found, (left, right) => left.url === right.url)) {
    const url = new URL(same[0].value.url);
    const name = unusedName(url, names);
    const subject = `the webhook ${name} to ${url.origin}`;
    const webhook = agreed(same, differingWebhookKeys, subject, into);
    if (webhook === undefined) continue;

    // A path or a query may be the receiver's only password, and everybody who may view the policy can read its URLs.
    const urlSecret = url.href === `${url.origin}/` ? undefined : `${name}-url`;
    if (urlSecret !== undefined) into.secrets.push({ name: urlSecret, value: webhook.url });
    const rule = defined({
      url: urlSecret === undefined ? webhook.url : undefined,
      urlSecret,
      signingSecret: addFileSecret(`${name}-key`, same, (one) => one.secretFile, into),
      previousSigningSecret: addFileSecret(`${name}-previous-key`, same, (one) => one.previousSecretFile, into),
      authorizationSecret: addFileSecret(`${name}-authorization`, same, (one) => one.authorizationFile, into),
      events: webhook.events,
      match: webhook.match,
      rejectOn: isSameJson(webhook.rejectOn, REJECT_ON_DEFAULT) ? undefined : webhook.rejectOn,
    });
    (into.policy.webhooks ??= []).push({ name, ...rule });
    into.warnings.push(...partialWarnings(nodes, same, subject, "it will get the events of every node"));
  }
}

function differingWebhookKeys(left: WebhookConfig, right: WebhookConfig): readonly string[] {
  const settingsOf = (config: WebhookConfig) => ({
    ...describeNodeWebhook(config, 0),
    ...sendingOfNodeWebhook(config),
  });
  const [one, other] = [settingsOf(left), settingsOf(right)];
  return [...new Set([...webhookKeysDropped(one, other), ...webhookKeysDropped(other, one)])];
}

function unusedName({ hostname }: URL, names: Set<string>): string {
  const words = hostname.slice(0, HOST_NAME_LENGTH_MAX).match(/[a-z\d]+/g) ?? ["webhook"];
  let name = words.join("-");
  for (let number = 2; names.has(name); number += 1) name = [...words, number].join("-");
  names.add(name);
  return name;
}

function findIn<Value>(nodes: readonly NodeFile[], valuesOf: (config: NodeConfig) => readonly Value[]): Found<Value>[] {
  return nodes.flatMap(({ file, config }) => valuesOf(config).map((value) => ({ file, value })));
}

/** The groups are in the order of their first entries. */
function groupEqual<Value>(found: readonly Found<Value>[], isEqual: (left: Value, right: Value) => boolean) {
  const groups: [Found<Value>, ...Found<Value>[]][] = [];
  for (const one of found) {
    const group = groups.find(([first]) => isEqual(first.value, one.value));
    if (group === undefined) groups.push([one]);
    else group.push(one);
  }
  return groups;
}

/** Returns the value that all have. If they differ, it records the conflict. */
function agreed<Value>(
  found: readonly Found<Value>[],
  differingKeys: (left: Value, right: Value) => readonly string[],
  subject: string,
  into: Migration,
): Value | undefined {
  const [first, ...others] = groupEqual(found, (left, right) => differingKeys(left, right).length === 0);
  if (first === undefined || others.length === 0) return first?.[0].value;
  const differences = others.map(
    (other) => `in ${differingKeys(first[0].value, other[0].value).join(", ")} at ${filesOf(other)}`,
  );
  into.conflicts.push(`${subject} differs from that of ${filesOf(first)} ${differences.join(", and ")}`);
  return undefined;
}

/** Returns the secret's name, or `undefined` if the nodes name no such file. */
function addFileSecret<Value>(
  name: string,
  found: readonly Found<Value>[],
  pathIn: (value: Value) => string | undefined,
  into: Migration,
): string | undefined {
  const paths = [...new Set(found.flatMap(({ value }) => pathIn(value) ?? []))];
  if (found[0] === undefined || paths.length === 0) return undefined;
  into.secrets.push({ name, of: found[0].file, paths });
  return name;
}

function partialWarnings(
  nodes: readonly NodeFile[],
  found: readonly Found<unknown>[],
  subject: string,
  consequence: string,
): readonly string[] {
  const lacking = nodes.filter(({ file }) => found.every((one) => one.file !== file));
  if (lacking.length === 0) return [];
  return [`${subject} is only in ${filesOf(found)}, and not in ${filesOf(lacking)}; ${consequence}`];
}

function filesOf(found: readonly { readonly file: string }[]): string {
  return [...new Set(found.map(({ file }) => file))].join(", ");
}
