/**
 * Checks what happens to builds, against the oracle:
 * - An acknowledged release is whole at the end. `convergence.ts` then pulls it from every node.
 * - An acknowledged undelete is whole, and retention spares what was pulled.
 * - I11: no op moves or removes an immutable tag that its writer had seen.
 * That no purge takes a blob of an image is I13, which `placement/garbage.ts` checks at every removal.
 */
import type { PurgeResult } from "../../shared/api/purge.ts";
import { isRetentionDelete, type RegisterKey, targetOf } from "../../shared/crdt/register.ts";
import { digestOf } from "../../shared/oci/digest.ts";
import type { Tag } from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import { type Image, manifestsIn, signatureOf } from "../model/images.ts";
import { hasSeen, keyNameOf, type Written } from "../model/oracle.ts";
import { KEEP_PULLED_MS, RESTRICTED as repo } from "../model/policies.ts";
import type { Probes } from "../model/probes.ts";
import type { HealedPlacementDeps } from "./placement/healed-placement.ts";

type Deps = HealedPlacementDeps & { readonly probes: Probes };
type Release = { readonly tag: Tag; readonly image: Image; readonly isSigned: boolean };

export class Releases {
  readonly #deps: Deps;
  readonly #acknowledged: Release[] = [];
  /** Images whose signatures were deleted at a node that may have known of their release. */
  readonly #revoked = new Set<Image>();
  readonly #pulledMs = new Map<Tag, number>();

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** To be called when the tag is written. Returns what to call if the client is told so. */
  promoting(host: NodeHost, tag: Tag, image: Image): () => void {
    const isWhole = this.#deletesAt(host, image).length === 0;
    const isSigned = image.children.length > 0 && this.#deletesAt(host, signatureOf(image)).length === 0;
    return () => {
      if (isWhole) this.#acknowledged.push({ tag, image, isSigned });
    };
  }

  async revoking(host: NodeHost, image: Image, deleting: Promise<unknown>): Promise<void> {
    this.#revoked.add(image);
    await deleting;
    const tags = this.#releaseWrites().filter(({ version }) => targetOf(version) === image.digest);
    if (!tags.some(({ version }) => host.holds(version.dot))) this.#revoked.delete(image);
  }

  async undeleting(host: NodeHost, image: Image, undeleting: Promise<unknown>): Promise<void> {
    const { findings, probes } = this.#deps;
    const before = this.#deletesAt(host, image).filter(({ key }) => this.#isDeleted(key));
    await undeleting;
    if (before.length > 0) probes.hit("an image undeleted");
    for (const { key } of this.#deletesAt(host, image).filter(
      (one) => before.includes(one) && this.#isDeleted(one.key),
    )) {
      findings.add("an undelete is whole", `${host.name} has restored ${image.name} without ${keyNameOf(key)}`);
    }
  }

  purged({ complete, purged }: PurgeResult): void {
    if (complete && purged.length > 0) this.#deps.probes.hit("a purge completed");
  }

  async pulling(tag: Tag, pulling: Promise<unknown>): Promise<void> {
    const beganMs = this.#deps.world.nowMs;
    await pulling;
    this.#pulledMs.set(tag, beganMs);
  }

  /** Runs it on every node, as `gc run` does. */
  async runRetention(signal: AbortSignal): Promise<void> {
    const { hosts, oracle, world, findings, probes } = this.#deps;
    const hasExpired = (tag: Tag): boolean =>
      oracle.writesTo({ kind: "tag", repo, tag }).some(({ version }) => isRetentionDelete(version));
    const pulled = [...this.#pulledMs].filter(([tag]) => !hasExpired(tag));
    const running = hosts.filter(({ node }) => node !== undefined);
    const runs = await Promise.all(
      running.map(async (host) => await host.ask(async ({ operations }) => await operations.retention.run(signal))),
    );
    if (runs.some(({ tags, manifests }) => tags + manifests > 0)) probes.hit("a delete by retention");
    for (const [tag, atMs] of pulled) {
      if (world.nowMs >= atMs + KEEP_PULLED_MS) continue;
      findings.expect(!hasExpired(tag), "retention spares what is pulled", () => `${tag} has expired`);
      if (runs.every(({ waitingFor }) => waitingFor === undefined)) probes.hit("retention just after a pull");
    }
  }

  checkHealed(): void {
    const { oracle, findings, probes } = this.#deps;
    this.#checkImmutable();
    for (const { tag, image, isSigned } of this.#acknowledged) {
      const key = { kind: "tag", repo, tag } as const;
      const targets = oracle.register(key).versions.map(targetOf);
      findings.expect(targets.includes(image.digest), "no release is lost", () => `${tag} is not ${image.name}`);
      // Both sides of a cut have created the tag. That is a listed conflict, whose loser may be deleted.
      if (targetOf(oracle.winner(key)) !== image.digest) continue;
      const signature = isSigned && !this.#revoked.has(image) ? partsOf(signatureOf(image)) : [];
      for (const part of [...partsOf(image), ...signature]) {
        findings.expect(!this.#isDeleted(part), "no release is lost", () => `${tag} lacks ${keyNameOf(part)}`);
        if (oracle.writesTo(part).some(isRemoval)) probes.hit(`a release that outlasts the delete of a ${part.kind}`);
      }
    }
  }

  #checkImmutable(): void {
    const writes = this.#releaseWrites();
    for (const write of writes) {
      const name = keyNameOf(write.key);
      const seen = writes.filter(({ key, version }) => keyNameOf(key) === name && hasSeen(write, version.dot));
      const isKept = seen.length === 0 || seen.some(({ version }) => targetOf(version) === targetOf(write.version));
      this.#deps.findings.expect(isKept, "I11 immutability", () => `${write.version.author.node} has changed ${name}`);
    }
  }

  #releaseWrites(): readonly Written[] {
    return [...this.#deps.oracle.all()].filter(
      ({ key }) => key.kind === "tag" && key.repo === repo && key.tag.startsWith("v"),
    );
  }

  #isDeleted(key: RegisterKey): boolean {
    const { oracle } = this.#deps;
    return key.kind === "blob"
      ? oracle.isBlobRemoved(repo, key.digest) === true
      : oracle.winner(key)?.value.kind === "removed";
  }

  /** Returns the deletes of parts that the node holds, and has not seen replaced. */
  #deletesAt(host: NodeHost, image: Image): readonly Written[] {
    return partsOf(image).flatMap((key) => {
      const held = this.#deps.oracle.writesTo(key).filter(({ version }) => host.holds(version.dot));
      return held.filter((one) => isRemoval(one) && !held.some((other) => hasSeen(other, one.version.dot)));
    });
  }
}

function isRemoval({ version }: Written): boolean {
  return version.value.kind === "removed";
}

function partsOf(image: Image): readonly (RegisterKey & { readonly kind: "manifest" | "blob" })[] {
  return manifestsIn(image).flatMap(({ digest, blobs }) => [
    { kind: "manifest", repo, digest } as const,
    ...blobs.map((bytes) => ({ kind: "blob", repo, digest: digestOf(bytes) }) as const),
  ]);
}
