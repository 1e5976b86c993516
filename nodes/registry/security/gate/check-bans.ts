/** Finds a banned digest in a manifest, for the gate, and for pushes and caches, which must not store it. */
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { isSupported } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";
import type { Manifest } from "../../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { type GateRules, gateRulesFor } from "../../../../shared/policy/gate-rules.ts";
import type { Policy } from "../../../../shared/policy/policy.ts";
import { type Ban, formatBan } from "../../../../shared/policy/sections/bans.ts";
import type { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import { refusalOf, type Violation, violation } from "./violation.ts";

/** Without `manifest`, only the digest itself is checked. */
type Content = { readonly digest: Digest; readonly manifest?: Manifest | undefined };

type StoredContext = Pick<GateRules, "bans"> & { readonly images: ScanReader };

export function digestViolation(
  { bans }: Pick<GateRules, "bans">,
  { digest, manifest }: Content,
): Violation | undefined {
  const own = bans.digest.get(digest);
  if (own !== undefined) return violation("banned", `its digest is ${formatBan(own)}`);
  const [ban] = partsOf(manifest).flatMap((part) => bans.digest.get(part.digest) ?? []);
  return ban && violation("banned", `it has ${formatBan(ban)}`);
}

/** Looks for a banned digest in a stored manifest, below it and above it. */
export async function checkDigests(context: StoredContext, root: Digest): Promise<Violation | undefined> {
  if (context.bans.digest.size === 0) return undefined;
  const digests = new Set([root]);
  for (const digest of digests) {
    const manifest = await context.images.manifest(digest);
    const found = digestViolation(context, { digest, manifest });
    if (found !== undefined) return found;
    if (manifest?.kind === "index") for (const entry of manifest.entries.filter(isSupported)) digests.add(entry.digest);
  }
  return await checkIndexesAbove(context, root);
}

/**
 * People know a multi-platform image by the digest of its index, so its ban covers the platforms. One that also has a
 * tag or another index passes, because the release before may share it.
 */
async function checkIndexesAbove({ images, bans }: StoredContext, part: Digest): Promise<Violation | undefined> {
  let found: Ban | undefined;
  const digests = new Set([part]);
  for (const digest of digests) {
    const ban = bans.digest.get(digest);
    found ??= ban;
    if (ban !== undefined) continue;
    const indexes = (await images.isTagged(digest)) ? [] : await Array.fromAsync(images.indexesOf(digest));
    if (indexes.length === 0) return undefined;
    for (const index of indexes) digests.add(index);
  }
  return found && violation("banned", `its index is ${formatBan(found)}`);
}

/** @throws {RegistryError} `DENIED` if the manifest, or a part that it lists, is banned. */
export function expectNotBanned(policy: Policy, repo: RepositoryName, content: Content): void {
  if (policy.bans.length === 0) return;
  // The day does not matter, because no exception lifts the ban of a digest.
  const found = digestViolation(gateRulesFor(policy, repo, 0), content);
  if (found !== undefined) throw refusalOf(found);
}

export function isBanRefusal(cause: unknown): boolean {
  return cause instanceof RegistryError && isJsonObject(cause.detail) && cause.detail["reason"] === "banned";
}

function partsOf(manifest: Manifest | undefined): readonly { readonly digest: string }[] {
  if (manifest?.kind === "image") return [manifest.config, ...manifest.layers];
  return manifest?.kind === "index" ? manifest.entries : (manifest?.blobs ?? []);
}
