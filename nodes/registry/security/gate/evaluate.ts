/** Evaluates given rules for one read. The gate caches this for the policy in force, and plans run it for a draft. */
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../../shared/oci/reference.ts";
import type { GateRules } from "../../../../shared/policy/gate-rules.ts";
import type { Classifier } from "../../../cluster/scanning/classifier.ts";
import { ScanReader } from "../../../cluster/scanning/scan-reader.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { MetadataReader } from "../../../storage/reader/metadata-reader.ts";
import { checkBlob, checkManifest, checkWithPlatforms } from "./check-rules.ts";
import type { SignatureVerifier } from "./signature-verifier.ts";
import type { Violation } from "./violation.ts";

/** `image` also covers each platform of a cached index, as a pull would. */
const CHECKS = { manifest: checkManifest, image: checkWithPlatforms, blob: checkBlob };

export type Read = { readonly kind: keyof typeof CHECKS; readonly repo: RepositoryName; readonly digest: Digest };

export type Decision = {
  readonly violation: Violation | undefined;
  /** Of the violations in their grace period, the one that ends first. */
  readonly inGrace?: Violation | undefined;
  /** The images whose first scan may end a `pending` violation. */
  readonly awaited: readonly Digest[];
  readonly manifestsRead: number;
};

export type EvaluateDeps = {
  readonly reader: MetadataReader;
  readonly verifier: SignatureVerifier;
  readonly classifier: Classifier;
  readonly timers: Timers;
};

/** When `signal` aborts, what cannot be fetched is `unverified`. */
export async function evaluate(
  { reader, verifier, classifier, timers }: EvaluateDeps,
  { kind, repo, digest }: Read,
  rules: GateRules & { readonly nowMs: number },
  signal: AbortSignal,
): Promise<Decision> {
  const images = new ScanReader(reader, repo);
  const [awaited, inGrace] = [new Set<Digest>(), Array.of<Violation>()];
  const context = { ...rules, images, verifier, classifier, timers, signal, awaited, inGrace };
  const violation = await CHECKS[kind](context, digest);
  return {
    violation,
    inGrace: inGrace.toSorted((left, right) => (left.graceEndsMs ?? 0) - (right.graceEndsMs ?? 0))[0],
    awaited: violation?.reason === "pending" ? [...awaited] : [],
    manifestsRead: images.manifestsRead,
  };
}
