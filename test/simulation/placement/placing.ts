/** Requests that the placement tests make of a simulated cluster. */
import type { CensusResult } from "../../../nodes/cluster/census/count-images.ts";
import type { PushIntent } from "../../../nodes/registry/manifests/repeated-push.ts";
import { invariant } from "../../../shared/invariant.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Member, manifestOf, SIGNAL } from "../../support/simulated/sim-cluster.ts";

export const THREE = ["eu-1", "us-1", "ap-1"];
export const EAGER = { match: "**", regions: { "*": "eager" } } as const;
export const LAZY = { match: "**", minRegions: 1 } as const;
/** Lets each side of a partition create an immutable tag. */
export const AVAILABLE = { match: "**", writeConcern: { regions: 1 } } as const;
export const WITHOUT_GC = { config: { gc: { enabled: false } } };
/** Long enough for every copy of a healthy cluster. */
export const SETTLE_MS = 3_000;

export function blob(name: string, size = 1_000): Buffer {
  return Buffer.alloc(size, `${name} `);
}

export function descriptorOf(manifest: Buffer): object {
  return { mediaType: OCI_IMAGE_MANIFEST, digest: digestOf(manifest), size: manifest.length };
}

function nameOf(image: string) {
  const colon = image.indexOf(":");
  return { repo: parseRepositoryName(image.slice(0, colon)), reference: parseReference(image.slice(colon + 1)) };
}

/** Puts a manifest under `NAME:TAG` or `NAME:DIGEST`, and waits for the write concern. Returns its warning. */
export async function tag(member: Member, image: string, bytes: Buffer): Promise<string | undefined> {
  const { repo, reference } = nameOf(image);
  const precondition = { oneOf: undefined, noneOf: undefined };
  return await member.run(async ({ pushManifest }) => {
    const request = { repo, reference, tags: [], bytes, contentType: undefined, precondition, actor: "test" };
    return (await pushManifest.run(request, SIGNAL)).degraded;
  });
}

export async function push(member: Member, image: string, ...blobs: readonly Buffer[]): Promise<string | undefined> {
  for (const bytes of blobs) await member.upload(image.replace(/:.*/, ""), bytes);
  return await tag(member, image, manifestOf(blobs));
}

/** Returns the digest that the HEAD of a pusher gets for `NAME:TAG` or `NAME:DIGEST`. */
export async function headBeforePush(member: Member, image: string, pusher: PushIntent): Promise<string | undefined> {
  const { repo, reference } = nameOf(image);
  try {
    return await member.run(async ({ pullManifest, checkRepeatedPush }) => {
      const found = await pullManifest.head(repo, reference);
      await checkRepeatedPush({ repo, found, pusher }, SIGNAL);
      return found.digest;
    });
  } catch (cause) {
    if (cause instanceof RegistryError && cause.status === 404) return undefined;
    throw cause;
  }
}

export async function censusAt(member: Member): Promise<CensusResult> {
  const result = await member.run(async ({ copies }) => await copies.census.current(60_000, SIGNAL));
  invariant(result?.isStale === false, "a count ends in time");
  return result;
}
