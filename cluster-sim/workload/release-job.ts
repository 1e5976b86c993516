/**
 * The job of docs/pipelines.md: it pushes by digest, signs, and then tags. A run that finds the tag verifies that image and
 * tags it again. Each step may reach another node, as behind a load balancer, and a run ends at the first that fails.
 */
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import type { Reference, Tag } from "../../shared/oci/reference.ts";
import { SignedReleases, type SignedReleasesDeps, type Step, verify } from "../checkers/signed-releases.ts";
import { type Image, imageWith, manifestsIn, signatureOf } from "../model/images.ts";
import { RESTRICTED as repo } from "../model/policies.ts";
import { releaseOf } from "../model/release-plan.ts";
import { JOB_KINDS, type JobKind } from "../model/work-plan.ts";

const actor = "release job";
const precondition = { oneOf: undefined, noneOf: undefined };

export class ReleaseJobs {
  readonly #checker: SignedReleases;
  /** The runs under way, by the version that they release. */
  readonly #runs = new Map<Tag, { readonly next: JobKind; readonly image: Image }>();

  constructor(deps: SignedReleasesDeps) {
    this.#checker = new SignedReleases(deps);
  }

  async perform(kind: JobKind, step: Step): Promise<void> {
    const { host, node, tag } = step;
    const run = this.#runs.get(tag);
    if (kind !== "job-push" && kind !== run?.next) return;
    this.#runs.delete(tag);
    if (run === undefined || kind === "job-push") {
      const begun = await begin(step);
      host.expectAlive(node);
      this.#runs.set(tag, begun);
    } else if (kind === "job-sign") {
      await node.operations.pullManifest.run(repo, byDigest(run.image));
      await push(step, signatureOf(run.image));
      this.#runs.set(tag, { ...run, next: "job-tag" });
    } else await this.#tag(step, run.image);
  }

  async checkHealed(): Promise<void> {
    await this.#checker.checkHealed(async (step) => {
      for (const kind of JOB_KINDS) await this.perform(kind, step);
    });
  }

  async #tag(step: Step, image: Image): Promise<void> {
    const { host, node, tag, signal } = step;
    const { pullManifest, pushManifest } = node.operations;
    const reference = { kind: "tag", tag } as const;
    const { bytes, digest } = await pullManifest.run(repo, byDigest(image));
    if (!(await isSkipped(step, reference, digest))) {
      // After each half of the push, because the version may be used up even if the write concern fails.
      const checkIfSet = async (): Promise<void> => {
        const isSet = host.node === node && (await node.operations.manifestTags.tagsAt(repo, digest)).includes(tag);
        if (isSet) this.#checker.tagged(host, tag, image);
      };
      const committed = await pushManifest.commit(requestFor(reference, bytes), signal);
      await checkIfSet();
      try {
        await pushManifest.finish(committed);
      } finally {
        await checkIfSet();
      }
    }
    host.expectAlive(node);
    this.#checker.succeeded(host, tag, image);
  }
}

async function begin(step: Step): Promise<{ readonly next: JobKind; readonly image: Image }> {
  const { node, tag, number, signal } = step;
  const released = await unlessUnknown(node.operations.pullManifest.run(repo, { kind: "tag", tag }));
  if (released !== undefined) {
    const image = imageWith(released.digest);
    await verify(node, image, signal);
    return { next: "job-tag", image };
  }
  const image = releaseOf(number);
  for (const part of manifestsIn(image).toReversed()) await push(step, part);
  return { next: "job-sign", image };
}

async function push(step: Step, image: Image): Promise<void> {
  const { host, node, signal } = step;
  if (!(await isSkipped(step, byDigest(image), image.digest))) {
    const upload = async (bytes: Uint8Array): Promise<unknown> =>
      await node.operations.pushBlob({ repo, digest: digestOf(bytes), body: once(bytes), actor }, signal);
    await Promise.all(image.blobs.map(upload));
    await node.operations.pushManifest.run(requestFor(byDigest(image), image.bytes), signal);
  }
  host.expectAlive(node);
}

/** Sends the HEAD of crane or cosign under a gate, after which they send nothing if it finds the manifest. */
async function isSkipped({ node, skipsKnown, signal }: Step, reference: Reference, digest: Digest): Promise<boolean> {
  const head = async (): Promise<Digest> => {
    const found = await node.operations.pullManifest.head(repo, reference);
    await node.operations.checkRepeatedPush({ repo, found, pusher: "possible" }, signal);
    return found.digest;
  };
  return skipsKnown && (await unlessUnknown(head())) === digest;
}

async function unlessUnknown<Found>(asking: Promise<Found>): Promise<Found | undefined> {
  try {
    return await asking;
  } catch (cause) {
    if (cause instanceof RegistryError && cause.code === "MANIFEST_UNKNOWN") return undefined;
    throw cause;
  }
}

function requestFor(reference: Reference, bytes: Uint8Array) {
  return { repo, reference, tags: [], contentType: undefined, bytes, precondition, actor };
}

function byDigest({ digest }: Image): Reference {
  return { kind: "digest", digest };
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield await Promise.resolve(bytes);
}
