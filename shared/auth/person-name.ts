/**
 * A single sign-on user ("person" in the API) is named `LABEL~ID`. The ID is derived from issuer and subject; the label
 * is only for display. No other account or actor has such a name, and Docker accepts it as a user name.
 */

export const SSO_ID_LENGTH = 16;
/** Clients of 0.8.0 take names of up to 64 characters. */
const LABEL_LENGTH_MAX = 64 - 1 - SSO_ID_LENGTH;

export function isSsoUserName(name: string): boolean {
  return /^[A-Za-z0-9][\w.@+-]{0,46}~[0-9a-v]{16}$/.test(name);
}

export function ssoUserName(label: string, id: string): string {
  const asciiLabel = label
    .normalize("NFKD")
    .replaceAll(/\p{M}/gu, "")
    .replaceAll(/[^\w.@+-]+/g, "-")
    .replace(/^[_.@+-]+/, "");
  return `${asciiLabel === "" ? "person" : asciiLabel.slice(0, LABEL_LENGTH_MAX)}~${id}`;
}
