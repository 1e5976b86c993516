/** Reads an SSO user's display name (label) and groups from verified OIDC claims, and what `require` asks for. */

import { matchesClaim } from "../../../shared/auth/claim-pattern.ts";
import { isGroupName } from "../../../shared/auth/group.ts";
import { claimsToRecord } from "../../../shared/auth/person-admission.ts";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { formatSize } from "../../../shared/format.ts";
import type { SsoSettings } from "./settings.ts";

/** About 3,000 GUIDs, and half of the size limit of a replicated account document. */
const GROUPS_BYTES_MAX = 128 * 1024;

type Claims = Readonly<Record<string, unknown>>;
type Rules = Pick<SsoSettings, "key" | "groupsClaim" | "requirements">;

export function readLabel(claims: Claims): string | undefined {
  const email = claims["email_verified"] === false ? undefined : claims["email"];
  return [email, claims["preferred_username"]].find((text): text is string => typeof text === "string" && text !== "");
}

/** Whether the claims suffice for a login, so that the userinfo request can be skipped. */
export function hasAllNeededClaims(claims: Claims, { groupsClaim, requirements }: Rules): boolean {
  const required = requirements.map(([name]) => name).filter((name) => name !== "groups");
  const needed = [groupsClaim, ...required, ...(required.includes("email") ? ["email_verified"] : [])];
  return readLabel(claims) !== undefined && needed.every((name) => claims[name] !== undefined);
}

/** Returns no groups, and the reason, if they cannot be determined. */
export function readGroups(
  claims: Claims,
  { key, groupsClaim: name }: Rules,
): { readonly groups: string[]; readonly problem?: string } {
  if (claims[name] === undefined && isOmittedByProvider(claims, name)) {
    const problem = `the provider left out the claim ${name}, as for a person in too many groups; have it send only the groups of this application`;
    return { groups: [], problem };
  }
  const listed: readonly unknown[] = [claims[name] ?? []].flat();
  if (!listed.every((group) => typeof group === "string")) {
    return {
      groups: [],
      problem: `the claim ${name} is neither a string nor a list of strings; check ${key}.groupsClaim`,
    };
  }
  // Drop invalid group names: no grant can refer to them.
  const groups = [...new Set(listed)].filter((group) => isGroupName(group));
  if (Buffer.byteLength(JSON.stringify(groups)) <= GROUPS_BYTES_MAX) return { groups };
  const problem = `the claim ${name} is larger than ${formatSize(GROUPS_BYTES_MAX)}; have the provider send fewer groups`;
  return { groups: [], problem };
}

export function readRequiredClaims(claims: Claims, { requirements }: Rules): Record<string, string[]> {
  // Only a verified email counts, as many providers accept any address. Some send `email_verified` as a string.
  const email = matchesClaim("true", claims["email_verified"]) ? claims["email"] : undefined;
  return claimsToRecord({ ...claims, email }, requirements);
}

/** Sources: OpenID Connect Core 1.0, section 5.6.2; Microsoft Entra ID, "Groups overage claim". */
function isOmittedByProvider(claims: Claims, name: string): boolean {
  const claimNames = claims["_claim_names"];
  return (isJsonObject(claimNames) && name in claimNames) || (name === "groups" && claims["hasgroups"] === true);
}
