import { ACCOUNT_NAME_RULE, isAccountName, type Providers } from "./account.ts";

const BCRYPT = /^\$2[aby]\$(?:0[4-9]|1[0-7])\$[./A-Za-z0-9]{53}$/;

export type Htpasswd = {
  readonly users: Providers["htpasswd"];
  readonly problems: readonly string[];
  /**
   * Whether the file may have lost `name`, one of its `earlier` names, by accident: an invalid line may be meant for it,
   * all lines are invalid, or the file is empty.
   *
   * A failed rewrite and the deletion of the last line both leave zero bytes, so only the earlier content can tell them
   * apart. `htpasswd -D` deletes one line at a time, so an empty file counts as a deletion if it had one name.
   */
  readonly isBroken: (name: string, earlier: readonly string[]) => boolean;
};

/** Parses Apache's format, bcrypt only. A problem names its line and never quotes it: it might hold a password. */
export function parseHtpasswd(text: string): Htpasswd {
  const users = new Map<string, string>();
  const problems: string[] = [];
  const named = new Set<string>();
  for (const [index, rawLine] of text.split(/\r\n?|\n/).entries()) {
    const line = rawLine.trim();
    if (line === "" || line.startsWith("#")) continue;
    const [name = "", hash = ""] = line.split(":");
    named.add(name);
    if (!BCRYPT.test(hash)) problems.push(`line ${index + 1} is not NAME:HASH with a bcrypt hash (htpasswd -B)`);
    else if (!isAccountName(name)) problems.push(`line ${index + 1}: a name must be ${ACCOUNT_NAME_RULE}`);
    else users.set(name, hash);
  }
  const isUnreadable = users.size === 0 && problems.length > 0;
  const isBroken: Htpasswd["isBroken"] = (name, earlier) =>
    isUnreadable || (text === "" && earlier.length > 1) || (named.has(name) && !users.has(name));
  return { users: Array.from(users, ([name, hash]) => ({ name, hash })), problems, isBroken };
}

/** Returns the names of a member's htpasswd file, whether their lines are valid or not. */
export function htpasswdNames({ htpasswd, brokenUsers = [] }: Providers): readonly string[] {
  return [...htpasswd.map(({ name }) => name), ...brokenUsers];
}

/** Only names that are `published` already can be broken, because an invalid line may hold a password. */
export function brokenUsersRecord(
  published: Providers | undefined,
  isBroken: Htpasswd["isBroken"] | undefined,
): Pick<Providers, "brokenUsers"> {
  const earlier = published === undefined ? [] : htpasswdNames(published);
  const brokenUsers = earlier.filter((name) => isBroken?.(name, earlier) === true);
  return brokenUsers.length === 0 ? {} : { brokenUsers };
}
