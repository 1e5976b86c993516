/**
 * The images that a Meridian upstream has blocked since they were copied from it, which `Gate` refuses. A block is stored,
 * so that it holds while the upstream is unreachable. It deletes nothing, so that its end needs no download.
 *
 * The deadline of a grace period only causes warnings. The block begins when the upstream says so, because an exception
 * may have been added while it was unreachable.
 */
import { Listeners } from "../../../shared/collections/listeners.ts";
import { isFromUpstream } from "../../../shared/crdt/register.ts";
import { type StoredBlock, UPSTREAM_BLOCKS } from "../../../shared/crdt/upstream-blocks.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { isHub, type UpstreamRepository, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { EMPTY_JSON } from "../../../shared/security/content-kind.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import type { Ports } from "../../ports/ports.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const BATCH_SIZE = 100;
const FIELDS = ["reason", "why", "url", "graceEndsAt", "isFromBanList"] as const;

type Deps = Pick<Ports, "telemetry"> & { readonly metadata: Metadata; readonly policy: Pick<PolicyView, "current"> };

export type UpstreamVerdict = Omit<StoredBlock, "url">;

export class UpstreamBlocks {
  readonly #deps: Deps;
  readonly #listeners = new Listeners();
  readonly #byRepository = new Map<string, Map<Digest, StoredBlock>>();

  private constructor(deps: Deps, view: DocumentView<StoredBlock>) {
    this.#deps = deps;
    for (const { name } of view.all()) this.#reload(view, name);
    view.onChange((names) => {
      for (const name of names) this.#reload(view, name);
      this.#listeners.notify();
    });
  }

  static async open(deps: Deps): Promise<UpstreamBlocks> {
    return new UpstreamBlocks(deps, await DocumentView.open(deps.metadata, UPSTREAM_BLOCKS));
  }

  readonly onChange = this.#listeners.add;

  get isEmpty(): boolean {
    return this.#byRepository.size === 0;
  }

  /** A block ends with its upstream's rule in the policy. An edge keeps it when its hub gets another address. */
  of(repo: RepositoryName, digest: Digest): StoredBlock | undefined {
    const stored = this.#byRepository.get(repo)?.get(digest);
    const rule = stored && upstreamOf(this.#deps.policy.current().upstreams, repo)?.rule;
    return rule !== undefined && (isHub(rule) || rule.url === stored?.url) ? stored : undefined;
  }

  refuses(repo: RepositoryName, digest: Digest): boolean {
    const block = this.of(repo, digest);
    return block !== undefined && block.graceEndsAt === undefined;
  }

  digestsIn(repo: RepositoryName): readonly Digest[] {
    return [...(this.#byRepository.get(repo)?.keys() ?? [])];
  }

  /** Answers synchronously. `false` may mean unknown. */
  isKnownToPass(part: "manifest" | "blob", repo: RepositoryName, digest: Digest): boolean {
    return part === "blob" ? !this.#byRepository.has(repo) : !this.refuses(repo, digest);
  }

  /** Returns the block of a read, or else its earliest grace period. An `image` includes its platforms. */
  async find(
    kind: "manifest" | "image" | "blob",
    repo: RepositoryName,
    digest: Digest,
  ): Promise<StoredBlock | undefined> {
    if (kind === "blob") return await this.#ofBlob(repo, digest);
    const leaves =
      kind === "image" && this.#byRepository.has(repo)
        ? await new ScanReader(this.#deps.metadata.reader, repo).leavesOf(digest)
        : [];
    const blocks = [{ digest }, ...leaves].flatMap((one) => this.of(repo, one.digest) ?? []);
    return blocks.toSorted((left, right) => (left.graceEndsAt ?? "").localeCompare(right.graceEndsAt ?? ""))[0];
  }

  /** Stores the upstream's verdicts: `undefined` ends a block. Only what was copied from the upstream can be blocked. */
  async record(from: UpstreamRepository, verdicts: ReadonlyMap<Digest, UpstreamVerdict | undefined>): Promise<void> {
    const { metadata, telemetry } = this.#deps;
    const { repo, rule } = from;
    const changes: (readonly [Digest, StoredBlock | undefined])[] = [];
    for (const [digest, verdict] of verdicts) {
      const link = verdict && (await metadata.reader.manifestLink(repo, digest));
      const block = verdict && link && isFromUpstream(link.version) ? { ...verdict, url: rule.url } : undefined;
      const stored = this.#byRepository.get(repo)?.get(digest);
      if (FIELDS.some((field) => stored?.[field] !== block?.[field])) changes.push([digest, block]);
    }

    for (let at = 0; at < changes.length; at += BATCH_SIZE) {
      await metadata.transact(metadata.self.node, async (transaction) => {
        // A full disk must not keep a blocked image in service.
        await transaction.useDiskReserve();
        for (const [digest, block] of changes.slice(at, at + BATCH_SIZE)) {
          await (block === undefined
            ? transaction.deleteDocument(UPSTREAM_BLOCKS, `${repo} ${digest}`)
            : transaction.putDocument(UPSTREAM_BLOCKS, `${repo} ${digest}`, block));
        }
      });
    }
    for (const [digest, block] of changes) {
      if (block?.graceEndsAt !== undefined) continue;
      const what = block === undefined ? "an upstream's block has ended" : "an upstream has blocked an image";
      telemetry.log("info", what, { repo, digest, ...(block && { problem: block.why }) });
    }
  }

  /** As at the gate, a blob passes if any image with it does. Other manifests count only for a blob that is in no image. */
  async #ofBlob(repo: RepositoryName, digest: Digest): Promise<StoredBlock | undefined> {
    if (this.isKnownToPass("blob", repo, digest) || digest === EMPTY_JSON) return undefined;
    const ofImages: StoredBlock[] = [];
    const ofOthers: (StoredBlock | undefined)[] = [];
    for await (const parent of new ScanReader(this.#deps.metadata.reader, repo).parentsOf(digest)) {
      const block = this.refuses(repo, parent.digest) ? this.of(repo, parent.digest) : undefined;
      if (parent.kind !== "image") ofOthers.push(block);
      else if (block === undefined) return undefined;
      else ofImages.push(block);
    }
    return ofImages[0] ?? (ofOthers.includes(undefined) ? undefined : ofOthers[0]);
  }

  #reload(view: DocumentView<StoredBlock>, name: string): void {
    const [repo = "", digest = ""] = name.split(" ");
    if (!isDigest(digest)) return;
    // A block wins against its concurrent end, until the upstream is asked again.
    const values = view.get(name)?.versions.flatMap(({ value }) => value ?? []) ?? [];
    const block = values.find(({ graceEndsAt }) => graceEndsAt === undefined) ?? values[0];
    const blocks = this.#byRepository.getOrInsert(repo, new Map());
    if (block === undefined) blocks.delete(digest);
    else blocks.set(digest, block);
    if (blocks.size === 0) this.#byRepository.delete(repo);
  }
}
