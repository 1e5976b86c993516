/** Of all keys certified for a node's name, only the newest is valid. Members and `restore` must agree on which. */
import type { NodeCertificate } from "../cluster/node-certificate.ts";
import type { KeyExclusions } from "./key-exclusions.ts";

export type MemberKey = Pick<NodeCertificate, "node" | "keyFingerprint" | "issuedMs">;
/** When each key of one node was first certified, by `keyNameOf`. */
export type KeyTimes = Readonly<Record<string, number>>;
type KeyRecord = { readonly name: string; readonly value: { readonly sinceMs: number } | undefined };

/** Merges the `MEMBER_KEYS` records with their copies in the signing key, which may arrive first. */
export function keyTimesOf(node: MemberKey["node"], records: readonly KeyRecord[], copies: KeyExclusions): KeyTimes {
  const recorded = records.flatMap(({ name, value }) => (value ? [[name, value.sinceMs] as const] : []));
  const all = [...Object.entries(copies.memberKeys), ...recorded];
  return Object.fromEntries(all.filter(([name]) => name.startsWith(`${node} `)));
}

export function newestKeyMsOf(times: KeyTimes): number {
  return Math.max(0, ...Object.values(times));
}

export function isKeyRevoked(key: MemberKey, times: KeyTimes): boolean {
  return (times[keyNameOf(key)] ?? key.issuedMs) < newestKeyMsOf(times);
}

export function keyNameOf({ node, keyFingerprint }: MemberKey): string {
  return `${node} ${keyFingerprint}`;
}
