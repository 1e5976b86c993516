/**
 * The version of a tag or manifest as the API reports it to followers: the timestamp of the visible write, and
 * the register's causal context, as `HLC ORIGIN:SEQ ORIGIN:SEQ…` with the timestamp in 16 hex digits. The context
 * distinguishes a lagging node from a rollback without any clock. As within a cluster, the timestamp only ranks
 * concurrent writes.
 */
import type { Brand } from "../brand.ts";
import { parseOrigin } from "../cluster/identity.ts";
import { type Register, registerOf, sameDot, type Version, winnerOf } from "./register.ts";
import type { Dot } from "./version-vector.ts";

/** Listed versions sort by timestamp when compared as strings. */
export type ListedVersion = Brand<string, "ListedVersion">;

const FORMAT = /^[0-9a-f]{16}(?: [0-9a-f]{16}:\d{1,15}){1,4096}$/;

export function isListedVersion(value: unknown): value is ListedVersion {
  return typeof value === "string" && FORMAT.test(value);
}

/** Until the winner's manifest arrives, a node serves an earlier version, and lists only that one's own dot. */
export function listedVersionOf(register: Register, served: Version): ListedVersion | undefined {
  const winner = winnerOf(register);
  const { context } = winner !== undefined && sameDot(winner.dot, served.dot) ? register : registerOf(served);
  const dots = Array.from(context, ([origin, seq]) => `${origin}:${seq}`).toSorted();
  const text = [served.hlc.toString(16).padStart(16, "0"), ...dots].join(" ");
  return isListedVersion(text) ? text : undefined;
}

/** Whether the causal context of `version` includes that of `other`. */
export function hasSeen(version: ListedVersion, other: ListedVersion): boolean {
  if (version === other) return true;
  const seen = new Map(dotsOf(version).map(({ origin, seq }) => [origin, seq]));
  return dotsOf(other).every(({ origin, seq }) => (seen.get(origin) ?? 0) >= seq);
}

export function dotsOf(version: ListedVersion): readonly Dot[] {
  const [, ...dots] = version.split(" ");
  return dots.map((dot) => ({ origin: parseOrigin(dot.slice(0, 16)), seq: Number(dot.slice(17)) }));
}
