/**
 * A single sign-on user is named `LABEL~ID`. The ID is derived from issuer and subject; the label is only for display.
 * No other account or actor has a name of this form, and Docker accepts it as a user name.
 */

export const PERSON_ID_LENGTH = 16;
/** Clients of earlier releases take names of up to 64 characters. */
const LABEL_LENGTH_MAX = 64 - 1 - PERSON_ID_LENGTH;

export function isPersonName(name: string): boolean {
  return /^[A-Za-z0-9][\w.@+-]{0,46}~[0-9a-v]{16}$/.test(name);
}

export function personName(label: string, id: string): string {
  const plain = label
    .normalize("NFKD")
    .replaceAll(/\p{M}/gu, "")
    .replaceAll(/[^\w.@+-]+/g, "-")
    .replace(/^[_.@+-]+/, "");
  return `${plain === "" ? "person" : plain.slice(0, LABEL_LENGTH_MAX)}~${id}`;
}
