/**
 * Checks add-wins for manifests, tagged or not: when everything is healed, one that a client has pushed has not lost a child
 * or a layer to deletes that were all concurrent with that push.
 */
import { decodeOp, dotOf } from "../../shared/crdt/change.ts";
import type { RegisterKey } from "../../shared/crdt/register.ts";
import type { Dot } from "../../shared/crdt/version-vector.ts";
import { digestOf } from "../../shared/oci/digest.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { imageWith, isMadeHere } from "../model/images.ts";
import { keyNameOf, nameOf, type Oracle, type Written } from "../model/oracle.ts";

export class WholePushes {
  readonly #oracle: Oracle;
  readonly #findings: Findings;
  /** For each push and delete, the earlier ones that its writer did not hold. A context covers only its own register. */
  readonly #missed = new Map<string, ReadonlySet<string>>();
  readonly #dots: Dot[] = [];
  #judged = 0;

  constructor(oracle: Oracle, findings: Findings) {
    this.#oracle = oracle;
    this.#findings = findings;
  }

  get counts(): Record<string, number> {
    return this.#judged === 0 ? {} : { "concurrent deletes judged": this.#judged };
  }

  /** Called when a new op is durable at its writer. */
  written(op: Uint8Array, writer: NodeHost): void {
    const change = decodeOp(op);
    if (change.key.kind !== "manifest" && change.key.kind !== "blob") return;
    const dot = dotOf(change);
    const missed = this.#dots.filter((earlier) => earlier.origin !== dot.origin && !writer.holds(earlier));
    this.#missed.set(nameOf(dot), new Set(missed.map(nameOf)));
    this.#dots.push(dot);
  }

  checkHealed(): void {
    const oracle = this.#oracle;
    for (const key of oracle.linked().filter(({ digest }) => isMadeHere(digest))) {
      const { repo, digest } = key;
      const { name, children, blobs } = imageWith(digest);
      const pushes = oracle
        .register(key)
        .versions.filter(({ value, author }) => value.kind === "manifest" && author.actor === "client");
      const parts = [
        ...children.map((child) => ({ kind: "manifest", repo, digest: child.digest }) as const),
        ...blobs.map((bytes) => ({ kind: "blob", repo, digest: digestOf(bytes) }) as const),
      ];
      for (const part of parts.filter((one) => pushes.some(({ dot }) => this.#hasOnlyConcurrentDeletes(one, dot)))) {
        this.#judged += 1;
        const isLost =
          part.kind === "blob" ? oracle.isBlobRemoved(repo, part.digest) === true : !oracle.isLinked(repo, part.digest);
        this.#findings.expect(!isLost, "a push keeps its parts", () => `${name} has lost ${keyNameOf(part)}`);
      }
    }
  }

  /** Whether a delete of the part was concurrent with the push, and none has seen it. Such a one would be deliberate. */
  #hasOnlyConcurrentDeletes(part: RegisterKey, push: Dot): boolean {
    const deletes = this.#oracle.writesTo(part).filter(({ version }) => version.value.kind === "removed");
    const hasSeenPush = ({ version }: Written): boolean => this.#hasSeen(version.dot, push);
    return !deletes.some(hasSeenPush) && deletes.some(({ version }) => !this.#hasSeen(push, version.dot));
  }

  #hasSeen(write: Dot, other: Dot): boolean {
    const orderOf = (dot: Dot): number => this.#dots.findIndex((one) => nameOf(one) === nameOf(dot));
    return orderOf(other) < orderOf(write) && this.#missed.get(nameOf(write))?.has(nameOf(other)) !== true;
  }
}
