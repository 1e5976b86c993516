/** Judges from a node's stored rows whether it may serve an image, without the gate's code. */
import { documentOf } from "../../shared/crdt/document.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import { type ScanResult, VERDICTS } from "../../shared/security/verdict.ts";
import type { NodeHost } from "../host/node-host.ts";
import { documentRowOf, registerInRow } from "../model/oracle.ts";
import type { Advisories } from "./advisories.ts";

export const GRACE_MS = 6_000;
export const REPOSITORIES = ["prod/app", "prod/copy"] as const;

/** Returns why the node must refuse the image at that time. Of concurrent results, any one may count. */
export function whyRefused(host: NodeHost, digest: Digest, nowMs: number, advisories: Advisories): string | undefined {
  const { bans = [] } = host.node?.operations.policy.current() ?? {};
  const banned = new Set(bans.flatMap(({ entries }) => entries.map((ban) => ban.subject)));
  if (banned.has(digest)) return "its digest is banned";
  const results: ScanResult[] = [];
  for (const repo of REPOSITORIES) {
    const row = host.peek(documentRowOf(VERDICTS.name, `${repo}@${digest}`));
    const versions = row === undefined ? [] : documentOf(VERDICTS, "", registerInRow(row)).versions;
    results.push(...versions.flatMap(({ value }) => value?.result ?? []));
  }

  const hasPassedWithout = (id: string): boolean =>
    advisories.scans.get(digest)?.some((found) => found.get(id) !== "HIGH") === true;
  const objections = results.map(({ ids, history = [] }) => {
    const isInGrace = (id: string): boolean =>
      hasPassedWithout(id) &&
      history.some((state) => state.id === id && state.severity === "high" && nowMs < state.sinceMs + GRACE_MS);
    return [...ids.high, ...ids.low].find((id) => banned.has(id)) ?? ids.high.find((id) => !isInGrace(id));
  });
  if (objections.includes(undefined)) return undefined;
  return objections.length === 0 ? "it has no scan result" : `it has ${objections[0]}`;
}
