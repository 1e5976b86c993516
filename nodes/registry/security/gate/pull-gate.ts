/**
 * Applies the gate's decisions to a pull, with the exemptions that depend on the caller. Callers with write permission
 * may read a blocked manifest (to sign, tag or delete it), its config (to build an index) and build caches. Nobody gets
 * a layer of a blocked image, except an administrator in rescue mode, where the policy cannot be changed and nothing
 * can be scanned or signed.
 *
 * With accounts off, every client has write permission, so some part of each blocked image must stay refused.
 */
import type { Caller, Permission } from "../../../../shared/auth/caller.ts";
import { type Descriptor, isExternal, isSupported } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { buildCacheOf } from "../../../../shared/security/build-cache.ts";
import type { Accounts } from "../../../cluster/accounts.ts";
import { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import type { MetadataReader } from "../../../storage/reader/metadata-reader.ts";
import type { Gate } from "./gate.ts";
import type { Violation } from "./violation.ts";

export type Puller = {
  /** Without a caller, no exemption applies. */
  readonly caller?: Caller;
  /** The client only inspects the manifest, and is not pulling the image to run it. */
  readonly isLookup?: boolean;
  /** Called if the policy blocks the manifest, even if this caller may read it. */
  readonly onBlocked?: () => void;
};

type PullGateDeps = {
  readonly gate: Gate;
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
    const { caller, isLookup = false, onBlocked } = puller;
    if (this.#isRescueAdmin(caller)) return;
    const violation = await this.#deps.gate.check("manifest", repo, digest);
    if (violation === undefined) return;
    onBlocked?.();
    const hasExemptions = isLookup || this.#deps.accounts.phase !== "off" || !isRejectedByScan(violation);
    this.#refuseUnless(hasExemptions ? ["push", "delete"] : [], caller, repo, violation);
  }

  /** @throws {RegistryError} as `expectManifest` does. */
  async expectBlob(repo: RepositoryName, digest: Digest, { caller }: Puller): Promise<void> {
    if (this.#isRescueAdmin(caller)) return;
    const violation = await this.#deps.gate.check("blob", repo, digest);
    if (violation === undefined) return;
    const hasExemptions =
      violation.isBuildCache === true
        ? this.#deps.accounts.phase !== "off"
        : !isRejectedByScan(violation) && (await this.#isExemptConfig(repo, digest));
    this.#refuseUnless(hasExemptions ? ["push"] : [], caller, repo, violation);
  }

  /** Checks the account instead of the token, because pull tokens are scoped to one repository. */
  #isRescueAdmin(caller: Caller | undefined): boolean {
    return this.#deps.isRescue && caller?.hasAdminAccount() === true;
  }

  #refuseUnless(
    rights: readonly Permission[],
    caller: Caller | undefined,
    repo: RepositoryName,
    violation: Violation,
  ): void {
    if (rights.some((right) => caller?.may(right, repo) === true)) return;
    // cosign, crane and podman read with a token for `pull`, and ask for more only when they are challenged.
    for (const right of rights) caller?.requireScope(right, repo, violation.message);
    this.#deps.gate.enforce(violation);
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

/** Such an image gets fewer exemptions: signing cannot unblock it, and a runtime may already have its layers. */
function isRejectedByScan({ reason }: Violation): boolean {
  return reason === "vulnerable" || reason === "unsupported";
}
