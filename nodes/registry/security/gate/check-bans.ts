/** Finds a banned digest in a manifest, for the gate, and for pushes and caches, which must not store it. */
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";
import type { Manifest } from "../../../../shared/oci/manifest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { type GateRules, gateRulesFor } from "../../../../shared/policy/gate-rules.ts";
import type { Policy } from "../../../../shared/policy/policy.ts";
import { formatBan } from "../../../../shared/policy/sections/bans.ts";
import { refusalOf, type Violation, violation } from "./violation.ts";

/** Without `manifest`, only the digest itself is checked. */
type Content = { readonly digest: Digest; readonly manifest?: Manifest | undefined };

export function digestViolation(
  { bans }: Pick<GateRules, "bans">,
  { digest, manifest }: Content,
): Violation | undefined {
  const own = bans.digest.get(digest);
  if (own !== undefined) return violation("banned", `its digest is ${formatBan(own)}`);
  const [ban] = partsOf(manifest).flatMap((part) => bans.digest.get(part.digest) ?? []);
  return ban && violation("banned", `it has ${formatBan(ban)}`);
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
