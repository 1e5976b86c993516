/**
 * Checks I31 when everything is healed, in runs whose policy sets `forgetDeletesAfter`. Once nothing has been deleted for
 * that long, the only tombstones left are those of manifests that something still names, and those that follow a lost
 * op. No node has a row about a forgotten register, a dot in its live index that the oracle's registers lack, or more op
 * logs than there are members.
 *
 * At each rise of the floor, it checks that every member knows of the tombstones that become removable.
 */
import { isInCluster } from "../../shared/cluster/member.ts";
import { contextDots, type RegisterKey, targetOf } from "../../shared/crdt/register.ts";
import { VersionVector } from "../../shared/crdt/version-vector.ts";
import { FLOOR_KEY, isForgettableKind, isTombstone } from "../../shared/floor/floor.ts";
import { cosignTag } from "../../shared/oci/cosign-tags.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName, type RepositoryName } from "../../shared/oci/reference.ts";
import type { Fault } from "../faults/faults.ts";
import { decided } from "../faults/member-faults.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { floorIn } from "../model/forgotten-writes.ts";
import { imageWith, isMadeHere, manifestsIn } from "../model/images.ts";
import { hasSeen, keyNameOf, nameOf, type Oracle } from "../model/oracle.ts";
import type { Probes } from "../model/probes.ts";
import type { World } from "../world.ts";
import { correctClocks } from "./clocks.ts";

export const TOMBSTONES_FORGOTTEN = "tombstones forgotten";
export const NAMES_REUSED = "forgotten names written again";
export const NODES_BEHIND = "drops by nodes behind a floor";
export const EDGES_BEHIND = "deletes at edges behind a floor";

const AWAY_KINDS: ReadonlySet<Fault["kind"]> = new Set(["wipe", "restore", "clone", "evict", "leave"]);
const FORGOTTEN_MS_MAX = 90_000;
const POLL_MS = 500;
const [LOG_LETTER, LIVE_INDEX_LETTER, REFERRER_LETTER] = ["q", "o", "f"];

export type ForgettingDeps = {
  readonly world: World;
  readonly hosts: readonly NodeHost[];
  readonly oracle: Oracle;
  readonly findings: Findings;
  /** Left out where no clock is wrong. */
};

/** Call when the floor has changed. Nodes that lose their disk or their membership in this run may lack any floor. */
export function checkFloorKnown(
  { hosts, oracle, findings }: Omit<ForgettingDeps, "world">,
  faults: readonly Fault[],
): void {
  const removable = oracle.floor()?.removable;
  if (removable === undefined) return;
  const mayLack = new Set(faults.flatMap((fault) => (AWAY_KINDS.has(fault.kind) && "node" in fault ? fault.node : [])));
  for (const host of hosts.filter(({ name }) => !mayLack.has(name))) {
    const held = oracle.writesTo(FLOOR_KEY).filter(({ version }) => host.holds(version.dot));
    const known = floorIn({ versions: held.map(({ version }) => version), context: new Map() })?.known;
    const what = (): string => `tombstones are removable before ${host.name} knows their floor`;
    findings.expect((known ?? new VersionVector()).covers(removable), "a floor rises in two steps", what);
  }
}

/** Waits until the floor has no more reason to rise, so that the nodes stop writing. */
export async function awaitLastFloor(deps: ForgettingDeps): Promise<void> {
  await expectNone(deps, () => {
    const { oracle } = deps;
    const left = unneededTombstones(oracle).map((key) => `the tombstone of ${keyNameOf(key)} is not forgotten`);
    const floor = oracle.floor();
    if (floor?.removable.covers(floor.known) === false) left.push("the floor does not become removable");
    return left;
  });
}

export async function checkRowsBounded(deps: ForgettingDeps): Promise<void> {
  await expectNone(deps, () => deps.hosts.flatMap((host) => surplusRows(deps, host)));
}

/** Returns what a run has judged, without the counts that are zero. */
export function countForgetting(oracle: Oracle, { counts }: Probes): Record<string, number> {
  const writes = [...oracle.all()];
  const deletes = writes.filter((write) => write.version.value.kind === "removed" && oracle.isForgotten(write));
  const reused = deletes.filter(({ key, version: { dot, hlc } }) => {
    const later = oracle.writesTo(key).filter(({ version }) => version.hlc > hlc);
    return later.some((write) => write.version.value.kind === "tag" && !hasSeen(write, dot));
  });
  const judged = {
    [TOMBSTONES_FORGOTTEN]: deletes.length,
    [NAMES_REUSED]: reused.length,
    [NODES_BEHIND]: counts["forgotten writes dropped after a return"] ?? 0,
  };
  return Object.fromEntries(Object.entries(judged).filter(([, times]) => times > 0));
}

async function expectNone(deps: ForgettingDeps, look: () => readonly string[]): Promise<void> {
  const { world, hosts, findings } = deps;
  let left = look();
  for (let waitedMs = 0; left.length > 0 && waitedMs < FORGOTTEN_MS_MAX; waitedMs += POLL_MS) {
    // Collection rightly waits for a node whose clock forbids writes.
    correctClocks(hosts);
    await evictGoneMembers(hosts);
    await deleteLostManifest(hosts);
    await world.delay(POLL_MS);
    left = look();
  }
  if (left.length === 0) return;
  const states = hosts.map(async ({ node }) => (await node?.operations.gc.perform("status"))?.reason ?? []);
  const reasons = (await Promise.all(states)).flat();
  for (const what of left) findings.add("I31 bounded rows", [what, ...reasons].join("; "));
}

/** The news that a node has left may be lost with the disks of those who heard it. An operator then evicts it. */
async function evictGoneMembers(hosts: readonly NodeHost[]): Promise<void> {
  const gone = hosts.filter(({ isGone }) => isGone).map(({ name }) => name);
  for (const host of hosts) {
    const members = host.node?.operations.clusterView.members() ?? [];
    for (const { node, status } of members) {
      if (node === undefined || status === undefined) continue;
      if (gone.includes(node) && isInCluster(status)) await decided(host, node, "evict");
    }
  }
}

/** Collection waits for a manifest whose bytes were lost with a disk. Its status tells the operator to delete that. */
async function deleteLostManifest(hosts: readonly NodeHost[]): Promise<void> {
  const nodes = hosts.flatMap(({ node }) => node ?? []);
  const named = await Array.fromAsync(nodes, async ({ operations }) => {
    const { reason } = await operations.gc.perform("status");
    return /the manifest (\S+) has not arrived whole/.exec(reason ?? "")?.[1];
  });
  // If one node does not name it, that node may have the bytes, and replication must deliver them.
  const [lost] = named;
  if (lost === undefined || named.some((name) => name !== lost)) return;
  const [repo = "", digest = ""] = lost.split("@");
  const request = { repo: parseRepositoryName(repo), reference: parseReference(digest), actor: "operator" };
  await nodes[0]?.operations.deleteManifest(request).catch((cause: unknown) => {
    // The status shows the last cycle, so it still names a manifest that was just deleted.
    if (!(cause instanceof RegistryError && cause.code === "MANIFEST_UNKNOWN")) throw cause;
  });
}

function unneededTombstones(oracle: Oracle): readonly RegisterKey[] {
  const named = new Set<string>();
  for (const { repo, digest } of oracle.linked()) {
    // A scanner removes its reports of a deleted image, so they need no tombstone.
    if (!isMadeHere(digest)) continue;
    const image = imageWith(digest);
    const parts = [image, ...(image.subject === undefined ? [] : [image.subject])].flatMap((one) => manifestsIn(one));
    for (const part of parts) named.add(`${repo} ${part.digest}`);
  }
  for (const key of oracle.tagKeys()) {
    const targets = oracle.register(key).versions.flatMap((version) => targetOf(version) ?? []);
    for (const part of targets.flatMap((target) => manifestsIn(imageWith(target)))) {
      named.add(`${key.repo} ${part.digest}`);
    }
  }
  const isSignedByTag = (repo: RepositoryName, digest: Digest): boolean => {
    const tag = cosignTag(digest, ".sig");
    if (tag === undefined) return false;
    return oracle.register({ kind: "tag", repo, tag }).versions.some((version) => targetOf(version) !== undefined);
  };
  const written = new VersionVector();
  for (const { version } of oracle.all()) written.add(version.dot);
  const complete = written.truncated(0);
  return oracle.keys().filter((key) => {
    const isNamed =
      key.kind === "manifest" && (named.has(`${key.repo} ${key.digest}`) || isSignedByTag(key.repo, key.digest));
    const register = oracle.register(key);
    const followsLoss = contextDots(register).some((dot) => !complete.includes(dot));
    return !isNamed && !followsLoss && isForgettableKind(key) && isTombstone(register);
  });
}

function surplusRows({ oracle, hosts }: ForgettingDeps, host: NodeHost): readonly string[] {
  if (host.isGone) return [];
  const registers = oracle.keys().map((key) => ({ key, versions: oracle.register(key).versions }));
  const live = new Set(registers.flatMap(({ versions }) => versions.map(({ dot }) => nameOf(dot))));
  const forgotten = registers.flatMap(({ key, versions }) =>
    versions.length > 0 || key.kind === "document" ? [] : `${key.repo}\0${key.kind === "tag" ? key.tag : key.digest}\0`,
  );
  const isSurplus = (row: Buffer): boolean => {
    const text = row.toString("latin1");
    if (text.startsWith(LIVE_INDEX_LETTER)) return !live.has(`${originIn(row)}:${row.readBigUInt64BE(row.length - 8)}`);
    // A referrer may be pushed after its subject was forgotten.
    const [repo, , referrer] = text.split("\0");
    const names = text.startsWith(REFERRER_LETTER) ? `${repo}\0${referrer}\0` : text;
    return forgotten.some((name) => names.includes(name));
  };
  const rows = host.image().store.rows.map(({ key }) => Buffer.from(key));
  const surplus = rows.filter(isSurplus).map((row) => `the row ${JSON.stringify(row.toString("latin1"))}`);
  const logs = new Set(rows.filter((row) => row.toString("latin1").startsWith(LOG_LETTER)).map(originIn));
  if (logs.size > hosts.filter(({ isGone }) => !isGone).length) surplus.push(`the logs of ${[...logs].join(", ")}`);
  return surplus.map((what) => `${host.name} keeps ${what}`);
}

function originIn(row: Buffer): string {
  return row.toString("latin1", 1, row.indexOf(0));
}
