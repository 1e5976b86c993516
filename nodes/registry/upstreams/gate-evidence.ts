/**
 * Obtains the signatures and scan that the security gate needs for a cached image. A pushed image is signed and scanned
 * before it is deployed, whereas a cached one only arrives with its first pull.
 */

import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { isFromUpstream } from "../../../shared/crdt/register.ts";
import { cosignTag } from "../../../shared/oci/cosign-tags.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import { securityRulesFor } from "../../../shared/policy/evaluate.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { SecurityRule } from "../../../shared/policy/sections/security.ts";
import type { UpstreamRepository } from "../../../shared/policy/sections/upstreams.ts";
import { mayBeSignature } from "../../../shared/security/cosign.ts";
import { isFirstScanPending } from "../../../shared/security/verdict.ts";
import { waitAtMost } from "../../cluster/runtime/deadline.ts";
import type { RequestDeadline } from "../../cluster/runtime/request-deadline.ts";
import type { FirstScans } from "../../cluster/scanning/first-scans.ts";
import { ScanReader } from "../../cluster/scanning/scan-reader.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Gate } from "../security/gate/gate.ts";
import type { CachedManifests } from "./cached-manifests.ts";
import type { UpstreamLists } from "./upstream-lists.ts";

/**
 * How long after an image was cached a pull waits for its first scan, before the rule's explicit `unscanned` decides.
 * A deadline must not open the gate earlier. Without that key, the gate itself waits.
 */
const SCAN_WAIT_MS_MAX = 20_000;
/** How long a pull waits for signatures that only affect a warning, to serve a cached image within 2 s. */
const WARNING_WAIT_MS_MAX = 300;
/** Limit per subject, because each signature costs a rate-limited GET. */
const SIGNATURES_MAX = 32;
const CONCURRENCY = 4;

export type GateEvidenceDeps = Pick<Ports, "clock" | "timers"> & {
  readonly metadata: Pick<Metadata, "reader">;
  readonly policy: Pick<PolicyView, "current">;
  readonly firstScans: Pick<FirstScans, "waitFor">;
  readonly gate: Pick<Gate, "check">;
};

type Deps = GateEvidenceDeps & { readonly manifests: CachedManifests; readonly lists: UpstreamLists };

export class GateEvidence {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Returns the error from fetching the upstream's signatures, if the image counts as unsigned without them. */
  async gather(
    from: UpstreamRepository,
    digest: Digest,
    isMiss: boolean,
    deadline?: RequestDeadline,
  ): Promise<RegistryError | undefined> {
    const rules = securityRulesFor(this.#deps.policy.current(), from.repo);
    if (rules.some((rule) => rule.isEnforced && !rule.awaitsFirstScan && needsScan(rule))) {
      await this.#awaitFirstScan(from.repo, digest);
    }
    if (rules.every(({ signers }) => signers === undefined)) return undefined;
    const isBlocked = (await this.#deps.gate.check("manifest", from.repo, digest)) !== undefined;
    const fetching = this.#fetchSignatures(from, digest);
    if (isBlocked) return await fetching;

    // Only a warning is at stake, and the fetch continues for the next pull.
    if (isMiss) return await (deadline?.waitFor(fetching) ?? fetching);
    return await waitAtMost(this.#deps.timers, WARNING_WAIT_MS_MAX, fetching);
  }

  async #awaitFirstScan(repo: RepositoryName, digest: Digest): Promise<void> {
    const { metadata, firstScans, clock } = this.#deps;
    const version = (await metadata.reader.manifestLink(repo, digest))?.version;
    if (version === undefined || !isFromUpstream(version)) return;
    const images = new ScanReader(metadata.reader, repo);
    if ((await images.readWithKind(digest))?.kind !== "image") return;
    const pending = async (): Promise<Digest[]> => (isFirstScanPending(await images.verdict(digest)) ? [digest] : []);
    await firstScans.waitFor(repo, pending, SCAN_WAIT_MS_MAX - Math.abs(clock.wallMs() - wallMsOf(version.hlc)));
  }

  /** Stops at the first signatures that satisfy the gate, so that a signed image never waits for the upstream. */
  async #fetchSignatures(from: UpstreamRepository, digest: Digest): Promise<RegistryError | undefined> {
    const { gate, metadata } = this.#deps;
    const reason = async (): Promise<string | undefined> =>
      ((await gate.check("manifest", from.repo, digest)) ?? (await gate.check("warning", from.repo, digest)))?.reason;
    const images = new ScanReader(metadata.reader, from.repo);
    const failures: RegistryError[] = [];
    const subjects = new Set([digest]);
    for (const subject of subjects) {
      // The gate reports a missing scan before it checks signatures, so that reason may hide a missing signature.
      if (!["unsigned", "unscanned", "pending"].includes((await reason()) ?? "")) return undefined;
      failures.push(...(await this.fetchSignaturesOf(from, subject)));
      for await (const index of images.indexesOf(subject)) subjects.add(index);
    }
    return (await reason()) === "unsigned" ? failures[0] : undefined;
  }

  /** Caches the signatures of `subject`, and returns the failures. */
  async fetchSignaturesOf(from: UpstreamRepository, subject: Digest): Promise<readonly RegistryError[]> {
    const { manifests, lists } = this.#deps;
    const failures: RegistryError[] = [];
    const ensure = async (reference: Reference): Promise<void> => {
      try {
        await manifests.ensure(from, reference);
      } catch (cause) {
        if (!(cause instanceof RegistryError)) throw cause;
        failures.push(cause);
      }
    };
    const fetchReferrers = async (): Promise<void> => {
      const { value: referrers = [], failure } = await lists.referrers(from, subject).ended;
      if (failure !== undefined) failures.push(failure);
      const signatures = referrers.filter(({ artifactType }) => mayBeSignature(artifactType)).slice(0, SIGNATURES_MAX);
      const references = signatures.map(({ digest }): Reference => ({ kind: "digest", digest }));
      await forEachConcurrently(references, CONCURRENCY, ensure);
    };
    // A sha512 digest is too long for a tag.
    const tags = [cosignTag(subject, ".sig")].filter((tag) => tag !== undefined);
    await Promise.all([fetchReferrers(), ...tags.map(async (tag) => await ensure({ kind: "tag", tag }))]);
    return failures;
  }
}

function needsScan({ blockSeverity, blocksUnscanned, blocksUnsupported }: SecurityRule): boolean {
  return blockSeverity !== undefined || blocksUnscanned || blocksUnsupported;
}
