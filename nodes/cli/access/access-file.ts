/** The access file: robots, local groups, grants, OIDC rules and single sign-on. It has no secrets, and so no users. */
import { basename } from "node:path";
import { type Static, Type } from "typebox";
import { Document, isMap, visit } from "yaml";
import type { Access } from "../../../shared/access-file/entries.ts";
import type { AccountJson } from "../../../shared/api/accounts.ts";
import { ACCESS_FILE_NAME_RULE, isAccessFileName } from "../../../shared/auth/access-file.ts";
import { ACCOUNT_NAME_RULE, isAccountName } from "../../../shared/auth/account.ts";
import { PERMISSIONS } from "../../../shared/auth/caller.ts";
import { JOBS_ROBOT } from "../../../shared/auth/jobs-robot.ts";
import { OIDC_SECTION } from "../../../shared/auth/oidc-section.ts";
import { SSO_SECTION, type SsoSection } from "../../../shared/auth/sso-section.ts";
import { defined } from "../../../shared/defined.ts";
import { isJsonArray, isJsonObject } from "../../../shared/encoding/json.ts";
import { repositoryGlobField } from "../../../shared/glob/glob.ts";
import { checkValue } from "../../../shared/yaml/check-value.ts";
import { checkedString, closedObject } from "../../../shared/yaml/fields.ts";
import { parseYaml, type YamlResult } from "../../../shared/yaml/read-yaml.ts";

const GRANT = closedObject({
  to: Type.String(),
  allow: Type.Array(Type.Enum(PERMISSIONS), { minItems: 1 }),
  match: repositoryGlobField(),
});
export type FileGrant = Static<typeof GRANT>;

const ROBOT = closedObject({
  name: checkedString(isAccountName, ACCOUNT_NAME_RULE),
  within: Type.Optional(repositoryGlobField()),
});

const ACCESS_FILE = closedObject({
  name: Type.Optional(checkedString(isAccessFileName, ACCESS_FILE_NAME_RULE)),
  robots: Type.Optional(Type.Array(ROBOT)),
  groups: Type.Optional(Type.Record(Type.String(), Type.Array(Type.String()))),
  grants: Type.Optional(Type.Array(GRANT)),
  teamRobots: Type.Optional(Type.Enum(["keep"])),
  oidc: Type.Optional(OIDC_SECTION),
  sso: Type.Optional(SSO_SECTION),
});
/** `sso: {}` turns single sign-on off. It has a schema of its own, because a union would blur every other message. */
const WITH_SSO_OFF = closedObject({ ...ACCESS_FILE.properties, sso: closedObject({}) });
export type AccessFile = Omit<Static<typeof ACCESS_FILE>, "sso"> & { sso?: SsoSection | { issuer?: never } };

/** `allow` may be a list, or `pull,push` as on the command line. */
export function readAccessFile(source: Uint8Array | string): YamlResult<AccessFile> {
  const document = parseYaml(source);
  if (document.kind === "invalid") return document;
  const { oidc, sso } = isJsonObject(document.value) ? document.value : {};
  for (const grant of [document.value, ...(isJsonArray(oidc) ? oidc : [])].flatMap(grantsOf)) {
    if (!isJsonObject(grant) || typeof grant["allow"] !== "string") continue;
    Object.assign(grant, { allow: grant["allow"].split(",").map((word) => word.trim()) });
  }
  const isSsoOff = isJsonObject(sso) && Object.keys(sso).length === 0;
  const checked = checkValue(isSsoOff ? WITH_SSO_OFF : ACCESS_FILE, document.value ?? {});
  if (checked.kind === "valid") return { ...document, value: checked.value };
  return { kind: "invalid", mistakes: checked.problems.map(document.locate) };
}

function grantsOf(holder: unknown): readonly unknown[] {
  const grants = isJsonObject(holder) ? holder["grants"] : undefined;
  return isJsonArray(grants) ? grants : [];
}

/**
 * Returns the name by which the cluster knows the file; `undefined` for standard input or a shell's `<(…)` without
 * `name`. The extension does not count, so that `name: access` and `name: access.yaml` both continue `access.yml`.
 */
export function nameOf({ name }: AccessFile, path: string): string | undefined {
  const isStream = /^(?:-|\/dev\/stdin|\/(?:dev|proc\/[^/]+)\/fd\/\d+)$/.test(path);
  const written = name ?? (isStream ? undefined : basename(path));
  return written === undefined ? undefined : withoutExtension(written);
}

export function withoutExtension(name: string): string {
  return name.replace(/(?<=.)(?:\.(?:ya?ml|json))+$/i, "");
}

export function accessIn({ groups = {}, grants = [] }: AccessFile): Access {
  return {
    groups: new Map(Object.entries(groups)),
    grants: grants.map(({ to, allow, match }) => ({ who: to, rights: [...new Set(allow)], match })),
  };
}

/** Sorts the entries, so that every node exports the same text. */
export function accessFileOf({ groups, grants }: Access): AccessFile {
  return {
    groups: Object.fromEntries([...groups].toSorted(([left], [right]) => (left < right ? -1 : 1))),
    grants: grants
      .toSorted((left, right) => (`${left.who} ${left.match}` < `${right.who} ${right.match}` ? -1 : 1))
      .map(({ who, rights, match }) => ({ to: who, allow: rights, match })),
  };
}

/** Leaves out the robot of the Helm chart's Jobs, which a stored robot of its name would lock out. */
export function robotsOf(accounts: Iterable<AccountJson>): Pick<AccessFile, "robots"> {
  const robots = [...accounts]
    .filter(({ name, kind }) => kind === "robot" && name !== JOBS_ROBOT)
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .map(({ name, within }) => ({ name, ...defined({ within }) }));
  return robots.length === 0 ? {} : { robots };
}

export function formatAccessFile(file: AccessFile): string {
  const document = new Document(file);
  visit(document, {
    Seq: (_key, list) => {
      if (!list.items.some(isMap) && !["grants", "robots"].some((key) => list === document.get(key))) list.flow = true;
    },
  });
  return document.toString({ flowCollectionPadding: false });
}
