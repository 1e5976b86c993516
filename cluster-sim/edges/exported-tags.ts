/** Checks the target of the export. It takes only whole images, and keeps what the hub deletes. */
import type { SyncProblem } from "../../shared/api/sync.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import { hasSeen, type TagKey, type Written } from "../model/oracle.ts";
import { SimTarget } from "../ports/sim-export-targets.ts";
import type { Checking } from "./checking.ts";
import { imageName } from "./edge-store.ts";
import { digestIn } from "./hub-history.ts";

export class ExportedTags {
  readonly target: SimTarget;
  readonly #deps: Checking;
  readonly #stripsPrefix: boolean;
  /** By `NAME:TAG`, the node that has set it last. */
  readonly #writers = new Map<string, string>();
  /** By `NODE NAME:TAG DIGEST`, the hub's writes of the tag when that node last read it there, to export that image. */
  readonly #writesAtRead = new Map<string, readonly Written[]>();

  constructor(deps: Checking, stripsPrefix: boolean) {
    this.#deps = deps;
    this.#stripsPrefix = stripsPrefix;
    this.target = new SimTarget(deps.world);
    this.target.checksConditions = deps.world.prngFor("export target").chance(0.5);
    this.target.onTag = (name, digest, node, isOvertaken) => this.#checkMove(name, digest, node, isOvertaken);
    this.target.onResolve = (name, digest, node) => {
      const key = this.#keyOf(name);
      if (key !== undefined) this.#writesAtRead.set(`${node} ${name} ${digest}`, [...deps.hub.oracle.writesTo(key)]);
    };
  }

  /**
   * How the target differs from what the hub shows once all its nodes agree. `problems` are those of a hub that forgets
   * deletes. Nothing is left there of a forgotten image, so a tag that still names it at the target cannot be told from
   * somebody else's, and must be reported as a conflict.
   */
  *differences(problems: readonly SyncProblem[]): Generator<string> {
    const { hub } = this.#deps;
    const { tags, listedReferrers } = this.target;
    for (const key of hub.tags()) {
      const digest = digestIn(hub.oracle.shown(key));
      if (digest === undefined) continue;
      const remote = this.#remoteOf(key);
      const name = `${remote}:${key.tag}`;
      const held = tags.get(name);
      const isReported = problems.some(
        ({ kind, repository, reference }) => kind === "conflict" && repository === key.repo && reference === key.tag,
      );
      if (isReported && held !== undefined && held !== digest && hub.wasDeleted(key.repo, held)) continue;
      if (held !== digest) yield `${name} is ${imageName(held)}, not ${imageName(digest)}`;
      const { signature, signatureTag } = hub.releaseWith(digest);
      const isSigned =
        signatureTag === undefined
          ? listedReferrers.has(`${remote}@${signature.digest}`)
          : tags.get(`${remote}:${signatureTag}`) === signature.digest;
      if (!isSigned && hub.oracle.isLinked(key.repo, signature.digest)) yield `${name} lacks its signature`;
    }
  }

  /** Each side of a partition exports its own pushes, so only a write that the target's has replaced counts as older. */
  #checkMove(name: string, digest: Digest, node: string, isOvertaken: boolean): void {
    const { hub, findings, note, count } = this.#deps;
    const key = this.#keyOf(name);
    const before = this.target.tags.get(name);
    const what = `${node} moves ${name} from ${imageName(before)} to ${imageName(digest)}`;
    note(node, what);
    const lastWriter = this.#writers.get(name);
    this.#writers.set(name, node);
    if (key === undefined || before === undefined) return;
    // Only the target can stop a write that is on its way from a node which the last writer may be unable to reach.
    if (isOvertaken && lastWriter !== node) return count("exports overtaken");
    count("checked exports");
    const writesOf = (image: Digest) => hub.oracle.writesTo(key).filter(({ version }) => digestIn(version) === image);
    const replacesExport = (held: Written): boolean =>
      writesOf(digest).every(({ version }) => hasSeen(held, version.dot));
    if (writesOf(before).every(replacesExport)) return findings.add("no exported tag goes back", what);
    // Nothing can stop an export for a rollback that is made after its last check.
    const known = this.#writesAtRead.get(`${node} ${name} ${digest}`) ?? [];
    const isUndone = known.some((held) => digestIn(held.version) === before && replacesExport(held));
    if (isUndone) findings.add("no export undoes a rollback", what);
  }

  #keyOf(name: string): TagKey | undefined {
    return this.#deps.hub.tags().find((one) => `${this.#remoteOf(one)}:${one.tag}` === name);
  }

  #remoteOf({ repo }: TagKey): string {
    return `mirror/${this.#stripsPrefix ? repo.replace("shop/", "") : repo}`;
  }
}
