/**
 * Verifies cosign signatures. A pusher can attach any number of them, so each verification first yields to the event
 * loop, and its result is cached: the result depends only on the content and the trusted signers.
 *
 * The caches hold about 70,000 results.
 */
import { LRUCache } from "lru-cache";
import { sha256 } from "../../../../shared/encoding/sha256.ts";
import type { SupportedDescriptor } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import { hashOf } from "../../../../shared/policy/fingerprint.ts";
import { checkSignature, type SignatureCheck } from "../../../../shared/security/cosign.ts";
import type { Signers } from "../../../../shared/security/signers.ts";
import type { BlobContent } from "../../../cluster/scanning/blob-content.ts";
import type { Timers } from "../../../ports/timers.ts";

/** Larger Sigstore bundles are assumed to be attestations rather than signatures. */
export const SIGNATURE_BYTES_MAX = 256 * 1024;
const ENTRY_BYTES = 160;
const REJECTED_BYTES_MAX = 16 * 1024 * 1024;
const ACCEPTED_MAX = 20_000;

/** Requires that one of `signers` has signed the manifest `subject`. */
export type Requirement = { readonly repo: RepositoryName; readonly subject: Digest; readonly signers: Signers };

export class SignatureVerifier {
  readonly #content: BlobContent;
  readonly #timers: Timers;
  readonly #fingerprints = new WeakMap<Signers, string>();
  readonly #rejected = new LRUCache<string, SignatureCheck>({
    maxSize: REJECTED_BYTES_MAX,
    sizeCalculation: ({ fault = "" }) => ENTRY_BYTES + fault.length,
  });
  /** The last valid signature of each subject. The cache is separate, so that invalid signatures cannot evict it. */
  readonly #accepted = new LRUCache<string, string>({ maxSize: ACCEPTED_MAX, sizeCalculation: () => 1 });

  constructor(content: BlobContent, timers: Timers) {
    this.#content = content;
    this.#timers = timers;
  }

  /** @throws {RegistryError} as a pull of the layer does, and `SIZE_INVALID`. */
  async check(required: Requirement, layer: SupportedDescriptor, signal: AbortSignal): Promise<SignatureCheck> {
    const [name, key] = [this.#requirementKey(required), this.#keyOf(required, layer)];
    const rejected = this.#rejected.get(key);
    if (rejected !== undefined) return rejected;
    // Read the bytes even for a cached success: a signature counts only while it is available.
    const bytes = await this.#content.bytes(required.repo, layer.digest, SIGNATURE_BYTES_MAX, signal);
    await this.#timers.sleep(0);
    if (this.#accepted.get(name) === key) return { isValid: true };

    const result = this.#rejected.get(key) ?? (await checkSignature(layer, bytes, required.subject, required.signers));
    if (result.isValid) this.#accepted.set(name, key);
    else this.#rejected.set(key, result);
    return result;
  }

  /** Returns a predicate that matches the signature that has met the requirement before, if one has. */
  lastAccepted(required: Requirement): ((layer: SupportedDescriptor) => boolean) | undefined {
    const key = this.#accepted.get(this.#requirementKey(required));
    return key === undefined ? undefined : (layer) => this.#keyOf(required, layer) === key;
  }

  #requirementKey({ repo, subject, signers }: Requirement): string {
    return `${this.#fingerprints.getOrInsertComputed(signers, hashOf)} ${repo}@${subject}`;
  }

  #keyOf(required: Requirement, layer: SupportedDescriptor): string {
    return sha256(Buffer.from(`${this.#requirementKey(required)} ${identityOf(layer)}`)).toString("base64");
  }
}

/** Returns a signature's cache key. It includes annotations, where cosign's older format stores the signature. */
export function identityOf({ mediaType, digest, annotations }: SupportedDescriptor): string {
  return JSON.stringify([mediaType, digest, annotations]);
}
