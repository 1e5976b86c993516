/**
 * Refuses the images that a Meridian upstream has blocked since they were copied from it. A block is stored, so that it
 * holds while the upstream is unreachable. It deletes nothing, so that its end needs no download.
 */
import type { Block } from "../../../shared/api/blocks.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import { blockedError } from "../../../shared/cluster/upstream-error.ts";
import { isFromUpstream } from "../../../shared/crdt/register.ts";
import { type StoredBlock, UPSTREAM_BLOCKS } from "../../../shared/crdt/upstream-blocks.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { isHub, type UpstreamRepository, upstreamOf } from "../../../shared/policy/sections/upstreams.ts";
import { EMPTY_JSON } from "../../../shared/security/content-kind.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import type { Ports } from "../../ports/ports.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const BATCH_SIZE = 100;

type Deps = Pick<Ports, "telemetry"> & { readonly metadata: Metadata; readonly policy: Pick<PolicyView, "current"> };

type Puller = { readonly caller?: Caller; readonly isLookup?: boolean; readonly onBlocked?: () => void };

type Checker<Rest extends unknown[], Violation> = {
  check(part: "manifest" | "blob", repo: RepositoryName, digest: Digest, ...rest: Rest): Promise<Violation | undefined>;
};

export class UpstreamBlocks {
  readonly #deps: Deps;
  readonly #byRepository = new Map<string, Map<Digest, StoredBlock>>();

  private constructor(deps: Deps, view: DocumentView<StoredBlock>) {
    this.#deps = deps;
    for (const { name } of view.all()) this.#reload(view, name);
    view.onChange((names) => {
      for (const name of names) this.#reload(view, name);
    });
  }

  static async open(deps: Deps): Promise<UpstreamBlocks> {
    return new UpstreamBlocks(deps, await DocumentView.open(deps.metadata, UPSTREAM_BLOCKS));
  }

  /** A block ends with its upstream's rule in the policy. An edge keeps it when its hub gets another address. */
  of(repo: RepositoryName, digest: Digest): StoredBlock | undefined {
    const stored = this.#byRepository.get(repo)?.get(digest);
    const rule = stored && upstreamOf(this.#deps.policy.current().upstreams, repo)?.rule;
    return rule !== undefined && (isHub(rule) || rule.url === stored?.url) ? stored : undefined;
  }

  digestsIn(repo: RepositoryName): readonly Digest[] {
    return [...(this.#byRepository.get(repo)?.keys() ?? [])];
  }

  /** Answers synchronously. `false` may mean unknown. */
  isKnownToPass(part: "manifest" | "blob", repo: RepositoryName, digest: Digest): boolean {
    return part === "blob" ? !this.#byRepository.has(repo) : this.of(repo, digest) === undefined;
  }

  /** Lets a caller who may delete look the manifest up. @throws {RegistryError} `DENIED` */
  expectManifest(repo: RepositoryName, digest: Digest, { caller, isLookup = false, onBlocked }: Puller): void {
    const block = this.of(repo, digest);
    if (block === undefined) return;
    onBlocked?.();
    if (isLookup && caller?.may("delete", repo) === true) return;
    if (isLookup) caller?.requireScope("delete", repo, refusalOf(block).message);
    throw refusalOf(block);
  }

  /** @throws {RegistryError} `DENIED` */
  async expectBlob(repo: RepositoryName, digest: Digest): Promise<void> {
    const block = await this.#ofBlob(repo, digest);
    if (block !== undefined) throw refusalOf(block);
  }

  /** Returns the gate with these blocks in front of it, for the readers that `PullGate` does not cover. */
  before<Rest extends unknown[], Violation>(
    gate: Checker<Rest, Violation>,
  ): Checker<Rest, Violation | { readonly reason: "upstream"; readonly message: string }> {
    return {
      check: async (part, repo, digest, ...rest) => {
        const block = part === "blob" ? await this.#ofBlob(repo, digest) : this.of(repo, digest);
        if (block === undefined) return await gate.check(part, repo, digest, ...rest);
        return { reason: "upstream", message: refusalOf(block).message };
      },
    };
  }

  /** Stores the upstream's verdicts: `undefined` ends a block. Only what was copied from the upstream can be blocked. */
  async record(from: UpstreamRepository, verdicts: ReadonlyMap<Digest, Block | undefined>): Promise<void> {
    const { metadata, telemetry } = this.#deps;
    const { repo, rule } = from;
    const changes: (readonly [Digest, StoredBlock | undefined])[] = [];
    for (const [digest, verdict] of verdicts) {
      const link = verdict && (await metadata.reader.manifestLink(repo, digest));
      const block = verdict && link && isFromUpstream(link.version) ? { ...verdict, url: rule.url } : undefined;
      const stored = this.#byRepository.get(repo)?.get(digest);
      if (stored?.why !== block?.why || stored?.url !== block?.url) changes.push([digest, block]);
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
      const block = this.of(repo, parent.digest);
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
    const block = view.get(name)?.versions.find(({ value }) => value !== undefined)?.value;
    const blocks = this.#byRepository.getOrInsert(repo, new Map());
    if (block === undefined) blocks.delete(digest);
    else blocks.set(digest, block);
    if (blocks.size === 0) this.#byRepository.delete(repo);
  }
}

function refusalOf({ reason, why, url }: StoredBlock): RegistryError {
  const { message } = blockedError(new URL(url).host, why);
  return new RegistryError("DENIED", { reason, url }, { message });
}
