/**
 * Checks all nodes at the end of a run, when everything is healed:
 * - I1: all show the same, within a bounded time; and before that the core, while an outsider is still cut off.
 * - I2 and I3: they show what the oracle derives from all durable ops, in whatever order each node received them. An
 *   acknowledged op is there, or overwritten by one that had seen it, or listed as a sibling; and it is in the tag's
 *   history at the node where it was written.
 * - I7: a tag that was deleted and not written again is gone.
 * - I9 and I12: every image can be pulled from every node.
 * - I22, in part: nothing stays pending for ever.
 */

import type { Node } from "../../nodes/node.ts";
import type { NodeReport } from "../../nodes/ports/peers.ts";
import type { NodeId } from "../../shared/cluster/identity.ts";
import { encodeRegister } from "../../shared/crdt/change.ts";
import { isRetentionDelete, type Register, repeatsOf, targetOf } from "../../shared/crdt/register.ts";
import { TAG_HISTORY_MOVES_MAX } from "../../shared/limits.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { type Manifest, parseManifest } from "../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../shared/oci/reference.ts";
import { bansRegion } from "../../shared/policy/evaluate.ts";
import type { Policy } from "../../shared/policy/policy.ts";
import { type NodeHost, reportOf } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { imageWith, manifestsIn } from "../model/images.ts";
import { keyNameOf, nameOf, type Oracle } from "../model/oracle.ts";
import type { World } from "../world.ts";
import { isHeldByClock } from "./clocks.ts";
import { registerAt } from "./honesty.ts";
import { EVERYTHING } from "./shown-images.ts";

const LOOK_EVERY_MS = 250;
/** Maximum time for pulling a blob: a client would wait longer, but a run must end. */
const PULL_MS_MAX = 60_000;
/** Maximum number of tries for pulling a blob: a temporary refusal is over by then. */
const PULL_TRIES = 6;
const PULL_AGAIN_MS = 2_000;

export type ConvergenceDeps = {
  readonly world: World;
  readonly hosts: readonly NodeHost[];
  readonly oracle: Oracle;
  readonly findings: Findings;
  readonly policy: () => Policy;
  /** Whether the only disks that held the blob are gone. */
  readonly isLost: (digest: Digest) => boolean;
};

export class Convergence {
  readonly #deps: ConvergenceDeps;

  constructor(deps: ConvergenceDeps) {
    this.#deps = deps;
  }

  /** Waits until all nodes show what the oracle does. @returns when they did; `undefined` when it took too long. */
  async reached(withinMs: number): Promise<number | undefined> {
    const { world, hosts, findings } = this.#deps;
    const startedMs = world.nowMs;
    let differences: readonly string[] = [];
    while (world.nowMs - startedMs <= withinMs) {
      differences = await this.#differences();
      if (differences.length === 0) return world.nowMs;
      await world.delay(LOOK_EVERY_MS);
    }
    for (const difference of differences) findings.add("I1 convergence", difference);
    for (const { name, node } of hosts) {
      if (node !== undefined) await this.#checkRegisters(name, node);
      for (const lag of node === undefined ? [] : (await reportOf(node)).lag) {
        if (lag.pendingOps > 0) findings.add("I22 liveness", `${name} lacks ${lag.pendingOps} ops of ${lag.source}`);
      }
    }
    return undefined;
  }

  /** Waits until all running nodes but `outsider` hold the same. The oracle can't say what: it knows the outsider's ops. */
  async reachedWithout(outsider: NodeId, withinMs: number): Promise<void> {
    const { world, hosts, findings } = this.#deps;
    const core = hosts.filter(({ name }) => name !== outsider);
    let reports: readonly NodeReport[] = [];
    for (let waitedMs = 0; waitedMs <= withinMs; waitedMs += LOOK_EVERY_MS) {
      reports = await Promise.all(core.flatMap(({ node }) => (node === undefined ? [] : [reportOf(node)])));
      if (new Set(reports.map(({ stateHash }) => stateHash)).size <= 1) return;
      await world.delay(LOOK_EVERY_MS);
    }
    const held = reports.map(({ nodeInfo, stateHash }) => `${nodeInfo.node} holds ${stateHash}`);
    findings.add("I1 convergence", `while ${outsider} is cut off, ${held.join(", ")}`);
  }

  /** Compares every register, list and image. */
  async check(): Promise<void> {
    // All at once: simulated time in which nodes only wait costs as much as any other.
    const checking = this.#deps.hosts.map(async ({ name, node }) => {
      if (node === undefined) return;
      await this.#checkRegisters(name, node);
      await this.#checkConflicts(name, node);
      await this.#checkHistories(name, node);
      await this.#checkReferrers(name, node);
      await this.#checkImages(name, node);
    });
    await Promise.all(checking);
  }

  async #differences(): Promise<readonly string[]> {
    const { hosts, oracle } = this.#deps;
    await this.#noteReusedRegisters();
    const expected = oracle.stateHash();
    const differences: string[] = [];
    const excused: Node[] = [];
    for (const { name, node, isGone } of hosts) {
      if (isGone) continue;
      if (node === undefined) {
        differences.push(`${name} is down`);
        continue;
      }
      const { stateHash } = await reportOf(node);
      if (await node.operations.addWins.hasPending()) {
        if (this.#mayStayPending(node)) excused.push(node);
        else differences.push(`${name} has deletes that it has not judged`);
      }
      if (stateHash !== expected) differences.push(`${name} holds ${stateHash}, and all ops come to ${expected}`);
      differences.push(...(await this.#tagsThatDiffer(name, node)), ...(await this.#manifestsLacked(name, node)));
    }
    // A repair that is due must be written before the nodes count as agreed. This comes last, and for all at once: each
    // waits for a barrier, which times out while a node is behind, and those waits would use up the time to converge.
    if (differences.length === 0) {
      await Promise.all(excused.map(async (node) => await node.operations.addWins.settle()));
    }
    if (oracle.stateHash() !== expected) differences.push("the nodes are still writing");
    return differences;
  }

  /** Where the oracle allows several states of a register, the first node's decides for all. */
  async #noteReusedRegisters(): Promise<void> {
    const { hosts, oracle } = this.#deps;
    const node = hosts.find((host) => !host.isGone)?.node;
    if (node === undefined) return;
    for (const key of oracle.reusedKeys()) {
      const found = await registerAt(node, key);
      if (found !== undefined) oracle.noteFound(key, found);
    }
  }

  /** Deletes stay pending while a lost machine counts as a member, a manifest is lost, or the clock forbids writes. */
  #mayStayPending(node: Node): boolean {
    const { hosts, oracle } = this.#deps;
    return (
      isHeldByClock(node) ||
      hosts.some(({ isGone }) => isGone) ||
      oracle.linked().some(({ repo, digest }) => this.#hasLostPart(repo, digest))
    );
  }

  /** Large manifests, and deleted children of an index, follow their ops. */
  async #manifestsLacked(name: string, node: Node): Promise<readonly string[]> {
    const linked = this.#deps.oracle.linked().filter(({ repo, digest }) => !this.#hasLostPart(repo, digest));
    const owed = new Set(linked.flatMap(({ digest }) => manifestsIn(imageWith(digest)).map((part) => part.digest)));
    const found = await node.peerService(node.self).have({ digests: [...owed] }, new AbortController().signal);
    for (const { digest } of found) owed.delete(digest);
    return [...owed].map((digest) => `${name} lacks the bytes of ${imageWith(digest).name}`);
  }

  async #tagsThatDiffer(name: string, node: Node): Promise<readonly string[]> {
    const { oracle } = this.#deps;
    const shown = new Map<string, string>();
    for (const repo of (await node.operations.listRepositories(EVERYTHING)).entries) {
      // A delete may empty the repository between the two lists. If the failure lasts, the nodes never agree.
      const tags = await node.operations.listTagStates.run(repo, EVERYTHING).catch(unlessGone);
      if (tags === undefined) return [`${name} lists ${repo}, and does not know it`];
      for (const { tag, version } of tags.entries) {
        shown.set(keyNameOf({ kind: "tag", repo, tag }), nameOf(version.dot));
      }
    }
    return oracle.tagKeys().flatMap((key) => {
      const version = oracle.shown(key);
      const expected = version === undefined ? "nothing" : nameOf(version.dot);
      const found = shown.get(keyNameOf(key)) ?? "nothing";
      if (found === expected) return [];
      // Until its manifest is complete, a tag shows what it showed before, if anything.
      if (version?.value.kind === "tag" && this.#hasLostPart(key.repo, version.value.digest)) {
        const written = oracle.writesTo(key).map((write) => nameOf(write.version.dot));
        if (["nothing", ...written].includes(found)) return [];
      }
      return [`${name} shows ${found} for ${keyNameOf(key)}, and should show ${expected}`];
    });
  }

  /** Whether nobody has the bytes of the manifest any more, or of one that it names. Then no node has to show it. */
  #hasLostPart(repo: RepositoryName, digest: Digest): boolean {
    const { oracle, isLost } = this.#deps;
    const isGone = (part: Digest): boolean => oracle.contentOf(repo, part) === undefined && isLost(part);
    return manifestsIn(imageWith(digest)).some((part) => isGone(part.digest));
  }

  async #checkRegisters(name: string, node: Node): Promise<void> {
    const { oracle, findings } = this.#deps;
    for (const key of oracle.keys()) {
      const register = await registerAt(node, key);
      if (register === undefined) continue;
      const isEqual = Buffer.compare(encodeRegister(register), encodeRegister(oracle.register(key))) === 0;
      const what = (): string => `${name}: ${keyNameOf(key)} is ${tell(register)}, not ${tell(oracle.register(key))}`;
      findings.expect(isEqual, "I2 strong eventual consistency", what);
    }
  }

  async #checkConflicts(name: string, node: Node): Promise<void> {
    const { oracle, findings } = this.#deps;
    const disputed = oracle.tagKeys().filter((key) => {
      const versions = oracle.register(key).versions.filter((version) => !isRetentionDelete(version));
      const values = versions.map(({ value }) => (value.kind === "tag" ? value.digest : ""));
      return new Set(values).size > 1;
    });
    const { entries } = await node.operations.listConflicts.run(EVERYTHING);
    const listed = entries.map(({ repo, tag }) => keyNameOf({ kind: "tag", repo, tag })).toSorted();
    const expected = disputed.map(keyNameOf).toSorted();
    findings.expect(
      listed.join() === expected.join(),
      "I3 no lost acknowledged op",
      () => `${name} lists the conflicts [${listed.join(", ")}], and there are [${expected.join(", ")}]`,
    );
  }

  /**
   * A tag's history has its current versions and, as far back as histories go, every write that was made through the
   * node itself. Overwritten writes of other nodes may not have been copied yet: see `tag-histories.ts`.
   */
  async #checkHistories(name: string, node: Node): Promise<void> {
    const { oracle, findings } = this.#deps;
    for (const key of oracle.tagKeys().filter((one) => oracle.movesOf(one).length > 0)) {
      const moves = await node.operations.listHistory(key.repo, key.tag);
      const told = new Set(moves.map(({ at }) => at));
      const oldest =
        moves.length < TAG_HISTORY_MOVES_MAX
          ? undefined
          : moves.map(({ at }) => at).reduce((left, right) => (left < right ? left : right));
      const standing = new Set(oracle.register(key).versions.map(({ dot }) => nameOf(dot)));
      for (const { version } of oracle.movesOf(key)) {
        const isOwn = version.dot.origin === node.self.origin || standing.has(nameOf(version.dot));
        if (!isOwn || (oldest !== undefined && version.hlc < oldest)) continue;
        const what = (): string => `${name}: the history of ${keyNameOf(key)} lacks ${nameOf(version.dot)}`;
        // A later repeat takes the place of an earlier one, even if its op was lost with a disk.
        const isRepeated =
          repeatsOf(version.value) !== undefined &&
          moves.some(({ at, to }) => at > version.hlc && to === targetOf(version));
        findings.expect(told.has(version.hlc) || isRepeated, "I3 no lost acknowledged op", what);
      }
    }
  }

  async #checkReferrers(name: string, node: Node): Promise<void> {
    const { oracle, findings } = this.#deps;
    for (const { repo, digest } of oracle.manifestKeys()) {
      const { subject } = imageWith(digest);
      if (subject === undefined || this.#hasLostPart(repo, digest)) continue;
      const isListed = (await referrersAt(node, repo, subject.digest)).includes(digest);
      const what = (): string => `${name} ${isListed ? "lists" : "does not list"} ${digest} as a referrer in ${repo}`;
      findings.expect(isListed === oracle.isLinked(repo, digest), "I2 strong eventual consistency", what);
    }
  }

  /** Pulls every manifest that a repository has, tagged or not, to the last byte of its blobs. */
  async #checkImages(name: string, node: Node): Promise<void> {
    const pulling = this.#deps.oracle
      .linked()
      .map(
        async ({ repo, digest }) => await this.#pull(`${name} ${repo} ${imageWith(digest).name}`, node, repo, digest),
      );
    await Promise.all(pulling);
  }

  async #pull(what: string, node: Node, repo: RepositoryName, digest: Digest): Promise<void> {
    const { findings } = this.#deps;
    let manifest: Manifest;
    try {
      const pulled = await node.operations.pullManifest.run(repo, { kind: "digest", digest });
      manifest = parseManifest(pulled.bytes, pulled.mediaType);
    } catch (cause) {
      if (this.#hasLostPart(repo, digest)) return;
      findings.add("I9 visibility closure", `${what}: ${digest} cannot be read: ${String(cause)}`);
      return;
    }
    for (const blob of manifest.blobs) await this.#pullBlob(what, node, repo, blob.digest);
  }

  async #pullBlob(what: string, node: Node, repo: RepositoryName, digest: Digest): Promise<void> {
    const { world, oracle, findings } = this.#deps;
    const isBarred = bansRegion(this.#deps.policy(), repo, node.self.region);
    const isRemoved = oracle.isBlobRemoved(repo, digest);
    const ending = new AbortController();
    const timer = world.after(PULL_MS_MAX, () => ending.abort(new Error("no end in time")));
    try {
      const bytes = await this.#pullPatiently(node, repo, digest, ending.signal);
      findings.expect(!isBarred, "never is obeyed", () => `${what}: blob ${digest} can be pulled`);
      findings.expect(digestOf(bytes) === digest, "I12 blob integrity", () => `${what}: ${digest} has other bytes`);
      findings.expect(
        isRemoved !== true,
        "I7 no resurrection",
        () => `${what}: blob ${digest} was deleted, and can be pulled`,
      );
    } catch (cause) {
      if (isBarred && cause instanceof RegistryError && cause.code === "DENIED") return;
      if (isRemoved !== false && cause instanceof RegistryError && cause.code === "BLOB_UNKNOWN") return;
      if (this.#deps.isLost(digest)) return;
      const told = cause instanceof RegistryError ? cause.code : String(cause);
      findings.add("I9 visibility closure", `${what}: blob ${digest} cannot be pulled: ${told}`);
    } finally {
      timer.cancel();
    }
  }

  /** Tries again while the node says that the blob may still come: its only holder may have just started. */
  async #pullPatiently(node: Node, repo: RepositoryName, digest: Digest, signal: AbortSignal): Promise<Uint8Array> {
    for (let triesLeft = PULL_TRIES; ; triesLeft -= 1) {
      try {
        return await pulledBlob(node, repo, digest, signal);
      } catch (cause) {
        const mayCome = cause instanceof RegistryError && cause.code === "UNAVAILABLE" && !this.#deps.isLost(digest);
        if (!mayCome || triesLeft <= 1 || signal.aborted) throw cause;
        await this.#deps.world.delay(PULL_AGAIN_MS);
      }
    }
  }
}

function tell({ versions, context }: Register): string {
  const seen = [...context].map(([origin, seq]) => nameOf({ origin, seq }));
  return `[${versions.map(({ dot, value }) => `${value.kind} ${nameOf(dot)}`).join(", ")}] after [${seen.join(", ")}]`;
}

/** Ignores that a parked origin or a repository has gone since it was listed. */
function unlessGone(cause: unknown): undefined {
  if (!(cause instanceof RegistryError) || cause.code !== "NAME_UNKNOWN") throw cause;
}

export async function referrersAt(node: Node, repo: RepositoryName, subject: Digest): Promise<readonly Digest[]> {
  const request = { repo, subject, artifactTypes: [], after: undefined, limit: undefined };
  return (await node.operations.listReferrers(request)).entries.map(({ digest }) => digest);
}

/** Pulls a whole blob as a client does, and copies its bytes. */
export async function pulledBlob(
  node: Node,
  repo: RepositoryName,
  digest: Digest,
  signal: AbortSignal,
): Promise<Uint8Array> {
  const blob = await node.operations.pullBlob.run(repo, digest, signal);
  try {
    const chunks: Uint8Array[] = [];
    for await (const chunk of blob.read({ start: 0, end: blob.size }, signal)) chunks.push(Uint8Array.from(chunk));
    return Buffer.concat(chunks);
  } finally {
    await blob.close();
  }
}
