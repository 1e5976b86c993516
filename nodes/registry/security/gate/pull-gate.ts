/**
 * Applies the gate's decisions to a pull, with the exemptions that depend on the caller. Callers with write permission
 * may read a blocked manifest (to sign, tag or delete it), its config (to build an index) and build caches. Nobody gets
 * a layer of a blocked image, except an administrator in rescue mode, where the policy cannot be changed and nothing
 * can be scanned or signed. A cache or a follower is never exempt, whatever its login may do: it would serve its copy.
 *
 * With accounts off, every client has write permission, so some part of each blocked image must stay refused.
 *
 * While an image has no scan result, the same callers read the manifest and the config at once, so that a pipeline can sign
 * and tag what it has just pushed. Everybody waits for the layers.
 */

import type { Caller, Permission } from "../../../../shared/auth/caller.ts";
import { type Descriptor, isExternal, isSupported } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../../shared/policy/policy.ts";
import { isHub } from "../../../../shared/policy/sections/upstreams.ts";
import { buildCacheOf } from "../../../../shared/security/build-cache.ts";
import type { Accounts } from "../../../cluster/accounts.ts";
import type { RequestDeadline } from "../../../cluster/runtime/request-deadline.ts";
import type { RequestTrace } from "../../../cluster/runtime/request-trace.ts";
import { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import type { Residency } from "../../../cluster/transfer/residency.ts";
import type { MetadataReader } from "../../../storage/reader/metadata-reader.ts";
import type { CheckRequest, Gate } from "./gate.ts";
import { isRejectedForContent, type Recipient, type Violation } from "./violation.ts";

/** For a read without a deadline of its own. */
const SCAN_WAIT_MS = 20_000;
/** A cache gives up on an upstream that is silent for 20 s. */
const CACHE_SCAN_WAIT_MS = 15_000;

export type Puller = {
  /** Without a caller, no exemption applies. */
  readonly caller?: Caller;
  /** The client only inspects the manifest, and is not pulling the image to run it. */
  readonly isLookup?: boolean;
  /** The client needs no layers, as when it signs the image or verifies its signature. */
  readonly isManifestOnly?: boolean;
  readonly isHead?: boolean;
  /** The client is a follower: another Meridian registry that mirrors the image. */
  readonly isFollowing?: boolean;
  /** The client is another Meridian registry that fetches the image for a pull, and keeps it. */
  readonly isCaching?: boolean;
  readonly deadline?: RequestDeadline | undefined;
  readonly trace?: RequestTrace;
  /** Called if the policy blocks the manifest, even if this caller may read it. */
  readonly onBlocked?: () => void;
};

type PullGateDeps = {
  readonly gate: Gate;
  readonly policy: Pick<PolicyView, "current">;
  readonly residency: Pick<Residency, "expectAllowed">;
  readonly reader: MetadataReader;
  readonly accounts: Pick<Accounts, "phase">;
  readonly isRescue: boolean;
};

export class PullGate {
  readonly #deps: PullGateDeps;

  constructor(deps: PullGateDeps) {
    this.#deps = deps;
  }

  /** Whether a cached decision allows the read for every caller. */
  isKnownToPass(part: "manifest" | "blob", repo: RepositoryName, digest: Digest): boolean {
    return this.#deps.gate.isKnownToPass(part, repo, digest);
  }

  /** @throws {RegistryError} as `Gate.enforce` does, or `UNAUTHORIZED` if a token with another scope would pass. */
  async expectManifest(repo: RepositoryName, digest: Digest, puller: Puller): Promise<void> {
    const { caller, onBlocked } = puller;
    if (this.#isRescueAdmin(caller)) return;
    using _ = puller.trace?.enter("gate");
    let violation = await this.#deps.gate.check("manifest", repo, digest);
    if (violation?.reason === "pending") {
      if (this.#skipsScanOfManifest(repo, puller)) return;
      violation = await this.#checkAfterScan({ kind: "manifest", repo, digest }, puller);
      // A delete ends the wait without a scan, and the caller has read the manifest already.
      if ((await this.#deps.reader.manifestLink(repo, digest)) === undefined) {
        throw new RegistryError("MANIFEST_UNKNOWN", { digest });
      }
    }
    if (violation === undefined) return;
    onBlocked?.();
    this.#refuseUnless(this.#rightsToRead(violation, puller), puller, repo, violation);
  }

  /** @throws {RegistryError} as `expectManifest` does. */
  async expectBlob(repo: RepositoryName, digest: Digest, puller: Puller): Promise<void> {
    const { caller } = puller;
    if (this.#isRescueAdmin(caller)) return;
    using _ = puller.trace?.enter("gate");
    let violation = await this.#deps.gate.check("blob", repo, digest);
    if (violation?.reason === "pending") {
      if (this.#isPusher(repo, caller) && (await this.#isExemptConfig(repo, digest))) return;
      violation = await this.#checkAfterScan({ kind: "blob", repo, digest }, puller);
    }
    if (violation === undefined) return;
    const hasExemptions =
      violation.isBuildCache === true
        ? this.#deps.accounts.phase !== "off"
        : !isRejectedForContent(violation) && (await this.#isExemptConfig(repo, digest));
    this.#refuseUnless(hasExemptions ? ["push"] : [], puller, repo, violation);
  }

  /** Returns the permissions with which a caller may read a blocked manifest. */
  #rightsToRead(violation: Violation, { isLookup = false }: Puller): readonly Permission[] {
    const { accounts, policy } = this.#deps;
    // Nobody can push to a cache, or delete at an edge.
    if (violation.reason === "upstream") return isLookup && !policy.current().upstreams.some(isHub) ? ["delete"] : [];
    return isLookup || accounts.phase !== "off" || !isRejectedForContent(violation) ? ["push", "delete"] : [];
  }

  #skipsScanOfManifest(repo: RepositoryName, puller: Puller): boolean {
    const { caller, isLookup = false, isManifestOnly = false, isHead = false, isCaching = false } = puller;
    if (recipientOf(puller) === "copy") return false;
    // A cache's HEAD is followed by a GET unless it has the image.
    if (isManifestOnly || (isHead && isCaching)) return true;
    if (this.#deps.accounts.phase === "off") return isLookup;
    return this.#isPusher(repo, caller) || caller?.hasPermission("delete", repo) === true;
  }

  /** Ignores the token's scope: a challenge would fail the pulls of clients that do not answer it. */
  #isPusher(repo: RepositoryName, caller: Caller | undefined): boolean {
    return this.#deps.accounts.phase !== "off" && caller?.hasPermission("push", repo) === true;
  }

  /** A follower does not wait: it learns of the scan from the events, and its backlog must not go to the front. */
  async #checkAfterScan(request: CheckRequest, puller: Puller): Promise<Violation | undefined> {
    const { gate } = this.#deps;
    const { isFollowing = false, isCaching = false, deadline } = puller;
    const recipient = recipientOf(puller);
    const waitMs = Math.min(
      deadline?.leftMs ?? SCAN_WAIT_MS,
      isCaching ? CACHE_SCAN_WAIT_MS : Number.POSITIVE_INFINITY,
    );
    const violation = await gate.checkAfterScan(request, isFollowing ? 0 : waitMs);
    if (violation?.reason === "pending") this.#enforce(request.repo, violation, recipient);
    return violation;
  }

  /** Checks the account instead of the token, because pull tokens are scoped to one repository. */
  #isRescueAdmin(caller: Caller | undefined): boolean {
    return this.#deps.isRescue && caller?.hasAdminAccount() === true;
  }

  #refuseUnless(rights: readonly Permission[], puller: Puller, repo: RepositoryName, violation: Violation): void {
    const caller = puller.isCaching === true || puller.isFollowing === true ? undefined : puller.caller;
    if (rights.some((right) => caller?.may(right, repo) === true)) return;
    // cosign, crane and podman read with a token for `pull`, and ask for more only when they are challenged.
    for (const right of rights) caller?.requireScope(right, repo, violation.message);
    this.#enforce(repo, violation, recipientOf(puller));
  }

  /**
   * A `never` region cannot read the signatures and configs that the gate needs, and will refuse the layers whatever a
   * scan finds. So it gives that refusal instead of a 503, which would look like an outage.
   */
  #enforce(repo: RepositoryName, violation: Violation, recipient: Recipient): void {
    if (violation.reason === "unverified" || violation.reason === "pending") this.#deps.residency.expectAllowed(repo);
    this.#deps.gate.enforce(violation, recipient);
  }

  /** The blob must be only a config: otherwise a pusher could read a blocked layer by declaring it a config. */
  async #isExemptConfig(repo: RepositoryName, blob: Digest): Promise<boolean> {
    const images = new ScanReader(this.#deps.reader, repo);
    let isConfig = false;
    for await (const parent of images.parentsOf(blob)) {
      const manifest = await images.manifest(parent.digest);
      if (manifest?.kind !== "image" || manifest.config.digest !== blob) return false;
      // Refusing the config is what makes BuildKit go on without a cache.
      if (buildCacheOf(manifest) !== undefined) return false;
      const { layers } = manifest;
      if (layers.some(({ digest }) => digest === blob)) return false;
      if (this.#deps.accounts.phase === "off" && !(await this.#isAnyBlocked(repo, layers))) return false;
      isConfig = true;
    }
    return isConfig && (await images.withForeignLayer(blob).next()).done === true;
  }

  async #isAnyBlocked(repo: RepositoryName, layers: readonly Descriptor[]): Promise<boolean> {
    for (const layer of layers.filter(isSupported)) {
      // Refusing a foreign layer blocks nothing, because clients can download it from its URL.
      if (!isExternal(layer) && (await this.#deps.gate.check("blob", repo, layer.digest)) !== undefined) return true;
    }
    return false;
  }
}

function recipientOf({ isFollowing = false, isCaching = false, isHead = false }: Puller): Recipient {
  return (isFollowing || isCaching) && !isHead ? "copy" : "client";
}
