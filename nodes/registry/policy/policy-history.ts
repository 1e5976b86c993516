import { undoneMove } from "../../../shared/crdt/previous-target.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { PolicyVersion } from "../../../shared/policy/stored-policy.ts";
import {
  historyName,
  POLICY,
  POLICY_HISTORY,
  POLICY_NAME,
  policyVersionsOf,
  revisionOf,
} from "../../../shared/policy/stored-policy.ts";
import { quoted } from "../../../shared/yaml/problem.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import type { Move } from "../../storage/registers/history.ts";

const LISTED_MAX = 100;
const SELECTOR = /^v?([0-9]{1,10})(?:@(.+))?$/;

type PolicyState = {
  readonly revision: string;
  readonly current: PolicyVersion | undefined;
  /** Concurrent edits whose text differs from the current one. */
  readonly conflicts: readonly PolicyVersion[];
};

/** `isUndone`: the last change went back from this version to an earlier text. */
type ListedVersion = PolicyVersion & Pick<Move, "outcome"> & { readonly isUndone?: true };

export class PolicyHistory {
  readonly #reader: MetadataReader;

  constructor({ reader }: { readonly reader: MetadataReader }) {
    this.#reader = reader;
  }

  async state(): Promise<PolicyState> {
    const versions = policyVersionsOf(await this.#reader.document(POLICY, POLICY_NAME));
    const [current] = versions;
    return {
      revision: revisionOf(versions),
      current,
      conflicts: versions.filter(({ text }) => text !== current?.text),
    };
  }

  /** Lists the policy's versions, newest first. One that is not an ancestor of the current one has lost a conflict. */
  async list(): Promise<readonly ListedVersion[]> {
    const { current } = await this.state();
    if (current === undefined) return [];
    const listed: ListedVersion[] = [];
    const currentName = historyName(current.version, current.dot.origin);
    let ancestor = current.parent;
    for await (const document of this.#reader.documents(POLICY_HISTORY, { reverse: true })) {
      const past = document.name === ancestor ? "replaced" : "conflict-lost";
      const outcome: Move["outcome"] = document.name === currentName ? "current" : past;
      if (outcome === "replaced") ancestor = document.value?.parent;
      for (const version of policyVersionsOf(document)) listed.push({ ...version, outcome });
      if (listed.length >= LISTED_MAX) break;
    }
    const moves = listed.map(({ text, outcome }) => ({ to: text, outcome }));
    // The version that a rollback has restored may be too old to be listed.
    if (current.rollbackOf !== undefined) moves.push({ to: current.text, outcome: "replaced" });
    const undone = undoneMove(moves);
    return listed.map((version, at) => (moves[at] === undone ? { ...version, isUndone: true } : version));
  }

  /**
   * An outdated `ifRevision` is left to the apply, whose 412 tells a client that its earlier attempt may have succeeded.
   * @throws {RegistryError} as `find` does; 409 for `previous` if that would undo a rollback.
   */
  async findRollbackTarget(selector = "previous", ifRevision?: string): Promise<PolicyVersion> {
    const isOutdated = ifRevision !== undefined && ifRevision !== (await this.state()).revision;
    const isRepeat = selector === "previous" && !isOutdated && (await this.list()).some(({ isUndone }) => isUndone);
    if (!isRepeat) return await this.find(selector);
    const message = "the policy was not changed, because its last change already went back to an earlier version";
    const hint = "name a version: meridian policy rollback VERSION; meridian policy history lists them";
    throw new RegistryError("UNSUPPORTED", { hint, needsVersion: true }, { status: 409, message });
  }

  /**
   * `selector` is a number, `NUMBER@NODE`, or `previous` for the version that the current one replaced.
   * @throws {RegistryError} 404 when there is no such version; 409 when concurrent edits share the number.
   */
  async find(selector: string): Promise<PolicyVersion> {
    const matching = await this.#matching(selector);
    const [found] = matching;
    if (found === undefined) {
      const message = `the policy has no ${selector === "previous" ? "previous version" : `version ${quoted(selector)}`}`;
      throw new RegistryError("NAME_UNKNOWN", { hint: "meridian policy history lists the versions" }, { message });
    }
    if (matching.every(({ text }) => text === found.text)) return found;
    const hint = `name one: ${matching.map(({ version, author }) => `${version}@${author.node}`).join(" or ")}`;
    throw new RegistryError(
      "UNSUPPORTED",
      { hint },
      { status: 409, message: `concurrent edits share version ${selector}` },
    );
  }

  async #matching(selector: string): Promise<readonly PolicyVersion[]> {
    if (selector === "previous") {
      const parent = (await this.state()).current?.parent;
      return parent === undefined ? [] : policyVersionsOf(await this.#reader.document(POLICY_HISTORY, parent));
    }
    const [, number, node] = SELECTOR.exec(selector) ?? [];
    if (number === undefined) return [];
    const documents = await Array.fromAsync(
      this.#reader.documents(POLICY_HISTORY, { prefix: historyName(Number(number)) }),
    );
    return documents.flatMap(policyVersionsOf).filter(({ author }) => node === undefined || author.node === node);
  }
}
