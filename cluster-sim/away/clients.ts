/** The clients of the scenario `away`, and what the registry has promised them. */
import type { Node } from "../../nodes/node.ts";
import { type CausalToken, parseCausalToken } from "../../shared/crdt/causal-token.ts";
import type { RegisterKey } from "../../shared/crdt/register.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../shared/oci/media-types.ts";
import { parseRepositoryName, parseTag, type RepositoryName, type Tag } from "../../shared/oci/reference.ts";
import { stateAt } from "../checkers/honesty.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { StepRun } from "../steps/step-run.ts";
import type { World } from "../world.ts";

export const BUILDS_REPO = parseRepositoryName("ci/app");
export const PULLED_REPO = parseRepositoryName("deployed/app");

const { signal } = new AbortController();
const LOOK_EVERY_MS = 15;
const actor = "client";

export type Build = {
  readonly repo: RepositoryName;
  /** The tag of its first push, which retention may delete. */
  readonly tag: Tag;
  readonly digest: Digest;
  readonly bytes: Uint8Array;
  readonly blobs: ReadonlyMap<Digest, Buffer>;
};

/** A tag that no retention rule deletes. */
export type KeptTag = {
  readonly tag: Tag;
  readonly build: Build;
  /** The count under which it is judged. */
  readonly kind: string;
  /** Set when the tag is acknowledged. */
  token: CausalToken | undefined;
  /** Whether a delete may have seen it, or it was lost with a disk. */
  isWaived: boolean;
};

export class Clients {
  /** Every build whose push was begun. */
  readonly builds: Build[] = [];
  readonly acknowledged: Build[] = [];
  readonly keptTags: KeptTag[] = [];
  /** The acknowledged deletes that some disk still holds. */
  readonly deleted = new Map<Build, CausalToken>();
  readonly #run: StepRun;
  readonly #hosts: () => readonly NodeHost[];
  /** Blobs whose last copy a node has removed, and which node that was. */
  readonly #collected = new Map<Digest, string>();
  /** Blobs whose last copy was on a lost disk. */
  readonly #lost = new Set<Digest>();

  constructor(run: StepRun, hosts: () => readonly NodeHost[]) {
    this.#run = run;
    this.#hosts = hosts;
  }

  /** Makes an image with a config of its own, and with `layers`, which others may share. */
  newBuild(repo: RepositoryName, layers: readonly string[] = []): Build {
    const tag = parseTag(`b${this.builds.length + 1}`);
    const contents = [`config of ${tag}`, ...layers].map((text) => Buffer.alloc(300, `${text} `));
    const blobs = new Map(contents.map((content) => [digestOf(content), content]));
    const [config, ...descriptors] = Array.from(blobs, ([digest, { length }]) => {
      return { mediaType: "application/octet-stream", digest, size: length };
    });
    const manifest = { schemaVersion: 2, mediaType: OCI_IMAGE_MANIFEST, config, layers: descriptors };
    const bytes = Buffer.from(JSON.stringify(manifest));
    const build = { repo, tag, digest: digestOf(bytes), bytes, blobs };
    this.builds.push(build);
    return build;
  }

  async upload(host: NodeHost, { repo, blobs }: Build, wanted: Iterable<Digest> = blobs.keys()): Promise<void> {
    for (const digest of wanted) {
      const body = once(blobs.get(digest) ?? Buffer.alloc(0));
      await host.ask(async ({ operations }) => await operations.pushBlob({ repo, digest, body, actor }, signal));
    }
  }

  async push(host: NodeHost, build: Build): Promise<Build> {
    await this.upload(host, build);
    await pushManifest(host, build, build.tag);
    this.#note(host, "pushed", build);
    this.acknowledged.push(build);
    return build;
  }

  /** Reads the manifest by its digest and pushes it under a new tag, as `meridian tag` does. */
  async tagByDigest(host: NodeHost, build: Build, kind: string): Promise<void> {
    const reference = { kind: "digest", digest: build.digest } as const;
    await host.ask(
      async (node) => await node.operations.pullManifest.run(build.repo, reference, { isInspecting: true }),
    );
    await this.pushKeptTag(host, build, kind);
  }

  async pushKeptTag(host: NodeHost, build: Build, kind: string): Promise<void> {
    const tag = parseTag(`kept-${this.keptTags.length + 1}`);
    const kept: KeptTag = { tag, build, kind, token: undefined, isWaived: false };
    this.keptTags.push(kept);
    kept.token = await pushManifest(host, build, tag);
    this.#note(host, `set ${tag} to`, build);
    this.#expectOwedBlobs();
  }

  async delete(host: NodeHost, build: Build): Promise<void> {
    const { repo, digest } = build;
    try {
      const request = { repo, reference: { kind: "digest", digest }, actor } as const;
      const token = await acknowledgedBy(host, async ({ operations }) => await operations.deleteManifest(request));
      if (token !== undefined) this.deleted.set(build, token);
      this.#note(host, "deleted", build);
    } finally {
      for (const kept of this.keptTags.filter((one) => one.build === build)) {
        const state = await stateAt(host, { kind: "tag", repo, tag: kept.tag });
        // A node that is down may have stored the delete without answering.
        if (state === "removed" || state === "down") kept.isWaived = true;
      }
    }
  }

  /** The acknowledged tags that must be there, with all their layers. */
  owed(): readonly KeptTag[] {
    return this.keptTags.filter(
      ({ token, isWaived, build }) => token !== undefined && !isWaived && !this.isLost(build),
    );
  }

  isLost({ blobs }: Build): boolean {
    return blobs.keys().some((blob) => this.#lost.has(blob));
  }

  onStored(blob: Digest): void {
    this.#collected.delete(blob);
  }

  onRemoved(blob: Digest, host: NodeHost): void {
    this.#run.deps.note(host.name, `removed ${blob.slice(7, 15)}`);
    if (this.#hosts().some((other) => other !== host && other.holdsWhole(blob))) return;
    this.#collected.set(blob, host.name);
    this.#expectOwedBlobs();
  }

  /** Forgets what only the lost disk held. */
  onDiskLost(): void {
    const hosts = this.#hosts();
    const survives = (token: CausalToken): boolean =>
      parseCausalToken(token).every((dot) => hosts.some((host) => host.holds(dot)));
    for (const blob of this.builds.flatMap(({ blobs }) => [...blobs.keys()])) {
      if (!this.#collected.has(blob) && !hosts.some((host) => host.holdsWhole(blob))) this.#lost.add(blob);
    }
    for (const kept of this.keptTags) if (kept.token !== undefined && !survives(kept.token)) kept.isWaived = true;
    for (const [build, token] of this.deleted) if (!survives(token)) this.deleted.delete(build);
  }

  #expectOwedBlobs(): void {
    for (const { tag, build } of this.owed()) {
      for (const blob of build.blobs.keys()) {
        const remover = this.#collected.get(blob);
        const finding = (): string => `${remover} removed the last copy of ${blob}, which ${tag} (${build.tag}) needs`;
        this.#run.findings.expect(remover === undefined, "I13 blob liveness", finding);
      }
    }
  }

  #note({ name }: NodeHost, what: string, { tag, blobs }: Build): void {
    this.#run.deps.note(name, `${what} ${tag}: ${Array.from(blobs.keys(), (blob) => blob.slice(7, 15)).join(" ")}`);
  }
}

/** Waits until the node knows of the image. Returns whether it shows it then, and not its delete. */
export async function awaitShown(world: World, host: NodeHost, build: Build, timeoutMs: number): Promise<boolean> {
  for (const untilMs = world.nowMs + timeoutMs; world.nowMs < untilMs; await world.delay(LOOK_EVERY_MS)) {
    const state = await stateAt(host, manifestKeyOf(build));
    if (state !== "unknown") return state === "there";
  }
  return false;
}

export function manifestKeyOf({ repo, digest }: Build): RegisterKey {
  return { kind: "manifest", repo, digest };
}

async function pushManifest(host: NodeHost, { repo, bytes }: Build, tag: Tag): Promise<CausalToken | undefined> {
  const precondition = { oneOf: undefined, noneOf: undefined };
  const content = { bytes, contentType: undefined, tags: [] };
  const request = { repo, reference: { kind: "tag", tag } as const, ...content, precondition, actor };
  return await acknowledgedBy(
    host,
    async ({ operations }) => (await operations.pushManifest.run(request, signal)).token,
  );
}

/** A write that waits for its neighbours returns when its process dies, but no client gets that answer. */
async function acknowledgedBy<Answer>(host: NodeHost, write: (node: Node) => Promise<Answer>): Promise<Answer> {
  return await host.ask(async (node) => {
    const answer = await write(node);
    host.expectAlive(node);
    return answer;
  });
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
