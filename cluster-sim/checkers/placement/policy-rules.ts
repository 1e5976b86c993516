/** Checks `never` and write concern while faults happen, on the repository whose rule no edit changes. */

import type { Node } from "../../../nodes/node.ts";
import { rulesOf } from "../../../nodes/protocol/image-targets.ts";
import { type Version, winnerOf } from "../../../shared/crdt/register.ts";
import { type Digest, digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import { bansRegion } from "../../../shared/policy/evaluate.ts";
import { DEFAULT_POLICY, mergeConflicting, type Policy, parsePolicy } from "../../../shared/policy/policy.ts";
import { POLICY_NAME } from "../../../shared/policy/stored-policy.ts";
import type { NodeHost } from "../../host/node-host.ts";
import type { Findings } from "../../model/findings.ts";
import { imageOf, imageWith, manifestsIn } from "../../model/images.ts";
import type { Oracle } from "../../model/oracle.ts";
import { policyOfRun, RESTRICTED, restrictionsOf } from "../../model/policies.ts";
import type { Story } from "../../stories/story.ts";

export type PolicyRulesDeps = {
  readonly story: Story;
  readonly hosts: readonly NodeHost[];
  readonly oracle: Oracle;
  readonly findings: Findings;
};

type Push = Parameters<Node["operations"]["placement"]["awaitWriteConcern"]>[0];
type Head = { readonly repo: RepositoryName; readonly reference: Reference; readonly digest: Digest };

export class PolicyRules {
  readonly #deps: PolicyRulesDeps;
  /** Every policy that an operator has tried to apply, by the actor under whose name that was done. */
  readonly #policies = new Map<string, Policy>();
  /** Blobs that only the restricted repository has. */
  readonly #restricted: Set<Digest>;
  /** Whether a node may lose, with its disk or to corruption, a copy that it has confirmed. */
  readonly #mayLose: boolean;

  constructor(deps: PolicyRulesDeps) {
    const { work, faults } = deps.story;
    this.#deps = deps;
    const blobs = work
      .filter(({ repo }) => repo === RESTRICTED)
      .flatMap(({ number }) => imageOf(number, "small").blobs.slice(-1));
    this.#restricted = new Set(blobs.map((bytes) => digestOf(bytes)));
    this.#mayLose = faults.some(({ kind }) => ["wipe", "restore", "clone", "rot"].includes(kind));
  }

  async apply(node: Node, number: number): Promise<void> {
    const { settings } = this.#deps.story;
    const document = policyOfRun(number, settings);
    const actor = `editor-${number}`;
    this.#policies.set(actor, parsePolicy(document));
    await node.operations.applyPolicy.run({ text: JSON.stringify(document), actor });
  }

  /** The policy in force when everything has arrived. */
  final(): Policy {
    const { oracle } = this.#deps;
    const key = oracle.keys().find((one) => one.kind === "document" && one.name === POLICY_NAME);
    if (key === undefined) return DEFAULT_POLICY;
    const register = oracle.register(key);
    const policyBy = (actor = ""): Policy => this.#policies.get(actor) ?? DEFAULT_POLICY;
    return mergeConflicting(
      policyBy(winnerOf(register)?.author.actor),
      register.versions.map(({ author }) => policyBy(author.actor)),
    );
  }

  /** Reports whether some version of the policy explains a 403 at this node. */
  mayDeny({ region }: NodeHost, repo: RepositoryName): boolean {
    return this.#policies.values().some((policy) => bansRegion(policy, repo, region));
  }

  /** To be called before a client's request. A node that has yet to get the policy cannot refuse what is sent to it. */
  requested(host: NodeHost, number: number): void {
    if (!this.#isBarred(host) || host.node === undefined || this.#hasPolicy(host.node)) return;
    for (const bytes of imageOf(number, "small").blobs) this.#restricted.delete(digestOf(bytes));
  }

  /** To be called when a node has stored a blob, or served it. */
  handled(host: NodeHost, blob: Digest, how: "stored" | "served"): void {
    const isLeaked = this.#isBarred(host) && this.#restricted.has(blob);
    this.#deps.findings.expect(!isLeaked, "never is obeyed", () => `${host.name} has ${how} ${blob} of ${RESTRICTED}`);
  }

  /** Waits as `PushManifest` does after its commit. An answer without a warning must be backed by the disks. */
  async awaitWriteConcern(host: NodeHost, node: Node, push: Push, signal: AbortSignal): Promise<void> {
    const isBound = push.repo === RESTRICTED && this.#hasPolicy(node);
    const warning = await node.operations.placement.awaitWriteConcern(push, signal).catch((cause: unknown) => {
      if (cause instanceof RegistryError && cause.message.startsWith("write concern not met")) return cause.message;
      throw cause;
    });
    host.expectAlive(node);
    if (!isBound || warning !== undefined) return;
    const links = this.#deps.oracle.writesTo({ kind: "manifest", repo: push.repo, digest: push.digest });
    this.#expectConcernMet(host, push.digest, links);
  }

  /**
   * Sends the HEAD with which `import` begins a push. A yes ends that push, so it must be backed by the disks too. Under
   * `degrade` such a yes promises nothing, so there the client is containerd.
   */
  async isPushed(host: NodeHost, node: Node, { repo, reference, digest }: Head, signal: AbortSignal): Promise<boolean> {
    const { pullManifest, checkRepeatedPush, policy } = node.operations;
    try {
      const found = await pullManifest.head(repo, reference);
      const isBound = repo === RESTRICTED && this.#hasPolicy(node);
      const before = policy.current();
      const mayDegrade = rulesOf(before, { repo, tags: [] }).some((rule) => rule.writeConcern.onTimeout === "degrade");
      await checkRepeatedPush({ repo, found, pusher: mayDegrade ? "certain" : "comparing" }, signal);
      host.expectAlive(node);
      if (isBound && policy.current() === before && found.digest === digest) {
        this.#expectConcernMet(host, digest, [found]);
      }
      return found.digest === digest;
    } catch (cause) {
      if (cause instanceof RegistryError && cause.code === "MANIFEST_UNKNOWN") return false;
      throw cause;
    }
  }

  /** A region counts if it has every blob, and one of the `writes`. */
  #expectConcernMet(host: NodeHost, digest: Digest, writes: readonly { readonly version: Version }[]): void {
    const { story, hosts, findings } = this.#deps;
    const { concern } = restrictionsOf(story.settings);
    if (concern === 1 || this.#mayLose) return;

    const blobs = manifestsIn(imageWith(digest)).flatMap((image) => image.blobs.map((bytes) => digestOf(bytes)));
    const hasManifest = (one: NodeHost): boolean => writes.some(({ version }) => one.holds(version.dot));
    const regions = [...Map.groupBy(hosts, ({ region }) => region).values()].filter(
      (here) =>
        here.some(({ isGone }) => isGone) ||
        (here.some(hasManifest) && blobs.every((blob) => here.some((one) => one.holdsBlob(blob)))),
    );
    const what = (): string => `${host.name} has acknowledged ${digest}, which ${regions.length} regions hold`;
    findings.expect(regions.length >= concern, "write concern is met", what);
  }

  /** To be called when a node has left. Of the regions that the write concern needs, it must not have been the last node. */
  left(host: NodeHost): void {
    const { story, hosts, findings } = this.#deps;
    const { concern } = restrictionsOf(story.settings);
    if (concern === 1 || this.#isBarred(host) || host.node === undefined || !this.#hasPolicy(host.node)) return;
    const regions = new Set(hosts.filter((one) => one !== host && !this.#isBarred(one)).map(({ region }) => region));
    const what = (): string => `${host.name} has left ${regions.size} regions to a write concern of ${concern}`;
    findings.expect(regions.size >= concern, "write concern is met", what);
  }

  #isBarred({ region }: NodeHost): boolean {
    return region === restrictionsOf(this.#deps.story.settings).barred;
  }

  #hasPolicy(node: Node): boolean {
    const { map } = node.operations.placement;
    return map.targetsOf({ repo: RESTRICTED, tags: [], authors: [] }).allowed.length < map.ring.regions.length;
  }
}
