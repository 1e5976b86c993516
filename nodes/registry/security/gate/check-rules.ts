/** What the security rules mean for a manifest and for a blob. */
import { type Digest, digestOf } from "../../../../shared/oci/digest.ts";
import type { SecurityRule } from "../../../../shared/policy/sections/security.ts";
import { checkSignatures, type SignatureSource } from "./check-signatures.ts";
import { scanViolation, type Violation, violation } from "./violation.ts";

/** The config of most artifacts, and of their signatures too. */
const EMPTY_JSON = digestOf(Buffer.from("{}"));

export type CheckContext = SignatureSource & { readonly rules: readonly SecurityRule[]; readonly day: number };

/** An index is blocked if any of its images is. */
export async function checkManifest(context: CheckContext, digest: Digest): Promise<Violation | undefined> {
  const { images, rules, day } = context;
  const leaves = await images.leavesOf(digest);
  if (leaves.every(({ kind }) => kind === "attachment")) return undefined;

  for (const leaf of leaves.filter(({ kind }) => kind === "image")) {
    const verdict = await images.verdict(leaf.digest);
    const [found] = rules.flatMap((rule) => scanViolation(rule, verdict, day) ?? []);
    if (found !== undefined) return found;
  }
  for (const { keys } of rules) {
    const found = keys.length === 0 ? undefined : await checkSignatures(context, digest, keys);
    if (found !== undefined) return found;
  }
  return undefined;
}

/**
 * Images share layers, so a blob passes if any image with it does. Artifacts count only for a blob that is in no image,
 * and attachments after those: otherwise a pusher could read a blocked layer by declaring it a chart or an SBOM.
 */
export async function checkBlob(context: CheckContext, blob: Digest): Promise<Violation | undefined> {
  if (blob === EMPTY_JSON) return undefined;
  const violations: Violation[] = [];
  const passes = async (manifest: Digest): Promise<boolean> => {
    const found = await checkManifest(context, manifest);
    if (found !== undefined) violations.push(found);
    return found === undefined;
  };

  const artifacts: Digest[] = [];
  const attachedFiles: Digest[] = [];
  let isAttached = false;
  for await (const { digest, kind } of context.images.parentsOf(blob)) {
    if (kind === "attachment") isAttached = true;
    else if (kind === "artifact" && (await context.images.attachedTo(digest)) !== undefined) attachedFiles.push(digest);
    else if (kind !== "image") artifacts.push(digest);
    else if (await passes(digest)) return undefined;
  }
  for (const parents of [artifacts, attachedFiles]) {
    for (const digest of violations.length === 0 ? parents : []) if (await passes(digest)) return undefined;
  }
  const found = violations.find(({ reason }) => reason === "unverified") ?? violations[0];
  return found ?? (isAttached ? undefined : checkUnreferenced(context.rules));
}

/** Its manifest may be deleted, or not have arrived here yet. */
function checkUnreferenced(rules: readonly SecurityRule[]): Violation | undefined {
  if (rules.some(({ keys }) => keys.length > 0)) {
    return violation("unsigned", "the blob is in no image with a signature");
  }
  if (rules.some(({ blocksUnscanned }) => blocksUnscanned)) {
    return violation("unscanned", "the blob is in no scanned image");
  }
  return undefined;
}
