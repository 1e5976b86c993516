import { DIGESTS_PER_CALL_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { BlobFound } from "../../ports/peers.ts";
import { canKeepData } from "../placement/keep-promises.ts";
import type { GcDeps } from "./gc-deps.ts";

type PinDeps = Pick<GcDeps, "metadata" | "blobs">;

/** Pins the blobs that `PeerCalls.have` found, if `pinMs` is set. Returns those that the peer may rely on. */
export async function pinFound(
  { blobs: { pins } }: PinDeps,
  found: readonly BlobFound[],
  pinMs: number | undefined,
): Promise<readonly BlobFound[]> {
  if (pinMs === undefined) return found;
  const arePinned = await Promise.all(found.map(async ({ digest }) => await pins.pinBestEffort(digest, "peer", pinMs)));
  return found.filter((_, index) => arePinned[index] === true);
}

/** Drops the rows of blobs whose files are gone. @throws {RegistryError} `UNAVAILABLE` if such rows may remain. */
export async function expectTrustedRows({ blobs }: PinDeps, digests: readonly Digest[]): Promise<void> {
  if (await blobs.checkRows(digests.slice(0, DIGESTS_PER_CALL_MAX))) return;
  throw new RegistryError("UNAVAILABLE", undefined, { message: "this node cannot check its layers in the bucket" });
}

/** Returns those of the found blobs whose files open. @throws {RegistryError} `UNAVAILABLE` if that is unknown. */
export async function confirmFound({ blobs }: PinDeps, found: readonly BlobFound[]): Promise<readonly BlobFound[]> {
  const confirmed = await blobs.confirmAll(found.map(({ digest }) => digest));
  if (confirmed !== undefined) return found.filter(({ digest }) => confirmed.has(digest));
  throw new RegistryError("UNAVAILABLE", undefined, { message: "this node cannot read a stored layer" });
}

/** Pins the blobs that `PeerCalls.keep` verified. An evicting peer passes `pinMs`, and needs a durable pin. */
export async function pinVerified(
  deps: PinDeps,
  kept: readonly BlobFound[],
  pinMs: number | undefined,
): Promise<readonly BlobFound[]> {
  const { pins } = deps.blobs;
  if (pinMs === undefined) return await pinFound(deps, kept, pins.remoteMs);
  const arePinned = await Promise.all(kept.map(async ({ digest }) => await pins.pin(digest, "peer", pinMs)));
  if (!canKeepData(deps.metadata)) {
    throw new RegistryError("UNAVAILABLE", undefined, { message: "this node is fenced or leaving" });
  }
  return kept.filter((_, index) => arePinned[index] === true);
}
