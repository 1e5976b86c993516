/** Names of groups. A grant names one as `group:NAME`, which is not a valid account name. */

const PREFIX = "group:";
const NAME = /^[^\p{Cc}\p{Cs}]{1,256}$/u;

export const GROUP_NAME_RULE = "1 to 256 characters, without control characters";

/** Permissive, because identity providers use spaces, slashes and GUIDs. Names are compared exactly. */
export function isGroupName(name: string): boolean {
  return NAME.test(name);
}

export function granteeOf(group: string): string {
  return PREFIX + group;
}

/** Returns the group that a grant's `who` names, if it names one. */
export function groupIn(who: string): string | undefined {
  return who.startsWith(PREFIX) ? who.slice(PREFIX.length) : undefined;
}
