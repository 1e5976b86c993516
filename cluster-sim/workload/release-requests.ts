/** Performs the steps of `release-plan.ts`, and tells the checker what was acknowledged. */
import type { Node } from "../../nodes/node.ts";
import { unreachable } from "../../shared/invariant.ts";
import { digestOf } from "../../shared/oci/digest.ts";
import type { Tag } from "../../shared/oci/reference.ts";
import type { Releases } from "../checkers/releases.ts";
import type { NodeHost } from "../host/node-host.ts";
import { EMPTY_INDEX, type Image, imageOf, manifestsIn, signatureOf } from "../model/images.ts";
import { RESTRICTED as repo } from "../model/policies.ts";
import { buildOf } from "../model/release-plan.ts";
import type { BuildKind } from "../model/work-plan.ts";

const actor = "pipeline";
const precondition = { oneOf: undefined, noneOf: undefined };

type Job = {
  readonly host: NodeHost;
  readonly node: Node;
  readonly tag: Tag;
  readonly number: number;
  readonly signal: AbortSignal;
  readonly releases: Releases;
  readonly upload: (bytes: Uint8Array) => Promise<void>;
};

export async function performBuildStep(kind: BuildKind, job: Job): Promise<void> {
  const { host, node, tag, number, signal, releases } = job;
  const { operations } = node;
  const [image, nested] = [buildOf(number), imageOf(number, "small")];
  switch (kind) {
    case "build":
      for (const part of [signatureOf(image), ...manifestsIn(image).toReversed()]) {
        await Promise.all(part.blobs.map(job.upload));
        await push(job, part, part === image ? [tag] : []);
      }
      return;
    case "promote":
      return await promote(job, image);
    case "move-release":
      return await promote(job, EMPTY_INDEX);
    case "deploy":
      return await releases.pulling(tag, operations.pullManifest.run(repo, { kind: "tag", tag }));
    case "retain":
      return await releases.runRetention(signal);
    case "remove-root":
      return await remove(job, [image]);
    case "remove-child":
      return await remove(job, image.children.slice(0, 1));
    case "remove-nested":
      return await remove(job, [nested]);
    case "remove-all":
      return await remove(job, [...manifestsIn(image), signatureOf(image)]);
    case "remove-layer":
      for (const layer of nested.blobs.slice(-1)) {
        await operations.deleteBlob({ repo, digest: digestOf(layer), actor }, signal);
      }
      return;
    case "undelete": {
      const reference = { kind: "digest", digest: image.digest } as const;
      return await releases.undeleting(host, image, operations.undelete({ repo, reference, actor }, signal));
    }
    case "undo":
      return await releases.undeleting(
        host,
        image,
        operations.undoDelete({ repo, digest: image.digest, tags: [tag], actor }, signal),
      );
    case "purge":
    case "purge-trash": {
      const target = kind === "purge" ? { repo, digest: image.digest } : "trash";
      return releases.purged(await operations.purge({ target, actor }, signal));
    }
    default:
      return unreachable(kind);
  }
}

async function push({ node, signal }: Job, { digest, bytes }: Image, tags: readonly Tag[]) {
  const reference = { kind: "digest", digest } as const;
  const request = { repo, reference, tags, contentType: undefined, bytes, precondition, actor };
  return await node.operations.pushManifest.commit(request, signal);
}

async function promote(job: Job, image: Image): Promise<void> {
  const { host, node, tag, releases } = job;
  const committed = await push(job, image, [tag]);
  const acknowledge = releases.promoting(host, tag, image);
  await node.operations.pushManifest.finish(committed);
  host.expectAlive(node);
  acknowledge();
}

async function remove({ host, node, releases }: Job, manifests: readonly Image[]): Promise<void> {
  for (const { digest, subject } of manifests) {
    const deleting = node.operations.deleteManifest({ repo, reference: { kind: "digest", digest }, actor });
    await (subject === undefined ? deleting : releases.revoking(host, subject, deleting));
  }
}
