/** A node's key `auth.sso`, which counts until the cluster has an `sso` section. */

import { type Static, Type } from "typebox";
import { SSO_DEFAULTS } from "../../auth/sso-defaults.ts";
import { SSO_SECTION, type SsoSection } from "../../auth/sso-section.ts";
import { asSet, isSameJson } from "../../encoding/same-json.ts";
import { parseDuration } from "../../units.ts";
import { closedObject } from "../../yaml/fields.ts";

const { issuer, clientId, clientSecret: _, ...others } = SSO_SECTION.properties;

export const NODE_SSO = closedObject(
  {
    issuer,
    clientId,
    clientSecretFile: Type.Optional(
      Type.String({
        minLength: 1,
        description: "File with the client's secret; read at the start. A public client has none.",
      }),
    ),
    ...others,
  },
  { description: "Turns accounts on. Superseded by `sso` in the access file, and ignored once that has been applied." },
);
export type NodeSso = Static<typeof NODE_SSO>;

/** `secretName` is the secret that takes the place of `clientSecretFile`, if there is one. */
export function ssoSectionOf({ clientSecretFile, ...settings }: NodeSso, secretName: string): SsoSection {
  return clientSecretFile === undefined ? settings : { ...settings, clientSecret: secretName };
}

/** Returns what a node tells its peers of its key, so that the first `sso` section can be compared with it. */
export function publishedSso(sso: NodeSso | undefined): { readonly sso?: SsoSection } {
  return sso === undefined ? {} : { sso: ssoSectionOf(sso, "client-secret-file") };
}

/** Returns the keys of a node's settings that `section` does not have as they are. */
export function ssoKeysDropped(ofNode: SsoSection, section: SsoSection): readonly string[] {
  const [before, after] = [comparable(ofNode), comparable(section)];
  const changed = Object.keys(before).filter((key) => !isSameJson(before[key], after[key]));
  // One section has the consoles of all regions. Without the key, a node has its own addresses.
  const keepsConsoles =
    ofNode.consoleUrls?.every((url) => (section.consoleUrls ?? []).some((other) => isSameOrigin(url, other))) ??
    section.consoleUrls === undefined;
  return keepsConsoles ? changed : [...changed, "consoleUrls"];
}

function isSameOrigin(left: string, right: string): boolean {
  return new URL(left).origin === new URL(right).origin;
}

function comparable(section: SsoSection): Readonly<Record<string, unknown>> {
  const settings = { ...SSO_DEFAULTS, ...section };
  return {
    issuer: settings.issuer,
    clientId: settings.clientId,
    clientSecret: settings.clientSecret !== undefined,
    groupsClaim: settings.groupsClaim,
    require: Object.fromEntries(Object.entries(settings.require ?? {}).map(([claim, value]) => [claim, asSet(value)])),
    scopes: settings.scopes && asSet(settings.scopes),
    session: parseDuration(settings.session),
  };
}
