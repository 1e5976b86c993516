/**
 * Checks a single node at any moment of a run, with or without faults, while no batch is on its way to its store:
 * - I5: every op that the node's vector lists has had its effect there, and every op with an effect is in the vector,
 *   because otherwise nobody could ask for it.
 * - I9: a node that shows a tag has its manifest, and all manifests below an index.
 * - I21, in part: no node loses its right to write, and none takes sound storage for failing.
 * - The counters agree with the rows.
 */
import type { Node } from "../../nodes/node.ts";
import { decodeChange } from "../../shared/crdt/change.ts";
import { isCovered, type Register, type RegisterKey, winnerOf } from "../../shared/crdt/register.ts";
import type { VersionVector } from "../../shared/crdt/version-vector.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import type { Fault } from "../faults/faults.ts";
import { type NodeHost, reportOf } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { keyNameOf, nameOf, type Oracle } from "../model/oracle.ts";
import { EVERYTHING, manifestAt } from "./shown-images.ts";

export class Honesty {
  readonly #oracle: Oracle;
  readonly #findings: Findings;
  /** Whether a node in this story claims ops that it does not send. Its victims repeat the claim until an audit repairs them. */
  readonly #hasFalseData: boolean;

  constructor(oracle: Oracle, faults: readonly Fault[], findings: Findings) {
    this.#oracle = oracle;
    this.#findings = findings;
    this.#hasFalseData = faults.some((fault) => fault.kind === "lie" && fault.lie === "claims");
  }

  /** `isHealed`: all faults are over, so nothing may keep a node from writing. */
  async check(host: NodeHost, { isHealed }: { readonly isHealed: boolean }): Promise<void> {
    const { node } = host;
    if (node === undefined || !host.isQuiet || host.isPaused || host.hasStorageFault) return;
    const fault = node
      .health()
      .checks.find(({ name, isPassing }) => !isPassing && (name === "writes" || (isHealed && name !== "clock")));
    if (!host.isCopied && fault !== undefined) {
      this.#findings.add("I21 availability", `${host.name}: ${fault.reason ?? fault.name}`);
    }
    const { held, failing = [] } = await reportOf(node);
    for (const { operation, reason, needsRestart } of host.hasHadStorageFault ? [] : failing) {
      // A wrong clock and a fence have their own checks.
      if (operation === "accept-token" || needsRestart) continue;
      this.#findings.add("I21 availability", `${host.name} says that ${operation} fails: ${reason}`);
    }
    if (isHealed || !this.#hasFalseData) {
      for (const key of this.#oracle.keys()) await this.#checkEffects(host, node, key, held);
    }
    await this.#checkShown(host, node);
  }

  async #checkEffects(host: NodeHost, node: Node, key: RegisterKey, held: VersionVector): Promise<void> {
    const register = await registerAt(node, key).catch(unlessFormerMember);
    if (register === undefined) return;
    for (const { dot } of register.versions) {
      const what = (): string => `${host.name} shows ${nameOf(dot)} in ${keyNameOf(key)}, and says it does not hold it`;
      this.#findings.expect(held.includes(dot), "I5 vector honesty", what);
    }
    for (const written of this.#oracle.writesTo(key)) {
      const { version } = written;
      if (!held.includes(version.dot) || isCovered(version.dot, register.context)) continue;
      if (this.#oracle.isForgotten(written)) continue;
      // The node also says that its version can't apply the op.
      if (host.hasNotApplied(version.dot)) continue;
      const what = `${host.name} says it holds ${nameOf(version.dot)}, and ${keyNameOf(key)} has not heard of it`;
      this.#findings.add("I5 vector honesty", what);
    }
  }

  async #checkShown(host: NodeHost, node: Node): Promise<void> {
    const { operations } = node;
    const { entries: repos } = await operations.listRepositories(EVERYTHING);
    let tags = 0;
    for (const repo of repos) {
      for (const { tag, digest } of (await operations.listTagStates.run(repo, EVERYTHING)).entries) {
        tags += 1;
        const missing = await missingBelow(node, digest);
        for (const lacking of missing) {
          this.#findings.add("I9 visibility closure", `${host.name} shows ${repo}:${tag} without ${lacking}`);
        }
      }
    }
    const report = await reportOf(node);
    this.#findings.expect(
      report.tags === tags && report.repositories === repos.length,
      "counters agree",
      () => `${host.name} counts ${report.repositories}/${report.tags}, and lists ${repos.length}/${tags}`,
    );
  }
}

/** A register as the node holds it; `undefined` for a kind that cannot be asked for alone. */
export async function registerAt(node: Node, key: RegisterKey): Promise<Register | undefined> {
  if (key.kind === "blob" || key.kind === "document") return undefined;
  const reference =
    key.kind === "tag" ? ({ kind: "tag", tag: key.tag } as const) : ({ kind: "digest", digest: key.digest } as const);
  const changes = await node.peerService(node.self).lookup(key.repo, reference, new AbortController().signal);
  const decoded = changes.map((bytes) => decodeChange(bytes)).find((change) => change.key.kind === key.kind);
  return decoded?.register ?? { versions: [], context: new Map() };
}

/** What the node itself has stored for a tag or manifest. It asks no peer. */
export async function stateAt({ node }: NodeHost, key: RegisterKey): Promise<"down" | "unknown" | "removed" | "there"> {
  if (node === undefined) return "down";
  const register = await registerAt(node, key);
  const winner = register && winnerOf(register);
  if (winner === undefined) return "unknown";
  return winner.value.kind === "removed" ? "removed" : "there";
}

/** The checker asks in the node's own name. During an absence, a node refuses the lookups of former members. */
function unlessFormerMember(cause: unknown): undefined {
  if (!(cause instanceof RegistryError) || !cause.message.endsWith("is no longer a member")) throw cause;
}

/** Manifests at or below `digest` whose bytes are not on the node. */
async function missingBelow(node: Node, digest: Digest): Promise<readonly Digest[]> {
  const manifest = await manifestAt(node, digest);
  if (manifest === undefined) return [digest];
  const missing: Digest[] = [];
  for (const child of manifest.children) missing.push(...(await missingBelow(node, child.digest)));
  return missing;
}
