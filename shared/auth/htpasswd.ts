import { ACCOUNT_NAME_RULE, isAccountName, type Providers } from "./account.ts";

const BCRYPT = /^\$2[aby]\$(?:0[4-9]|1[0-7])\$[./A-Za-z0-9]{53}$/;

export type Htpasswd = { readonly users: Providers["htpasswd"]; readonly problems: readonly string[] };

/** Parses Apache's format, bcrypt only. A problem names its line and never quotes it: it might hold a password. */
export function parseHtpasswd(text: string): Htpasswd {
  const users = new Map<string, string>();
  const problems: string[] = [];
  for (const [index, rawLine] of text.split(/\r\n?|\n/).entries()) {
    const line = rawLine.trim();
    if (line === "" || line.startsWith("#")) continue;
    const [name = "", hash = ""] = line.split(":");
    if (!BCRYPT.test(hash)) problems.push(`line ${index + 1} is not NAME:HASH with a bcrypt hash (htpasswd -B)`);
    else if (!isAccountName(name)) problems.push(`line ${index + 1}: a name must be ${ACCOUNT_NAME_RULE}`);
    else users.set(name, hash);
  }
  return { users: Array.from(users, ([name, hash]) => ({ name, hash })), problems };
}
