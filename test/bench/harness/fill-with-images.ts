import { openDataDirectory } from "../../../nodes/platform/data-directory/data-directory.ts";
import { systemClock } from "../../../nodes/platform/system/system-clock.ts";
import { systemRandom } from "../../../nodes/platform/system/system-random.ts";
import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import type { Transaction } from "../../../nodes/storage/writer/transaction.ts";
import { parseClusterId, parseNodeId, parseRegion } from "../../../shared/cluster/identity.ts";
import { forEachConcurrently } from "../../../shared/collections/for-each-concurrently.ts";
import { documentKey } from "../../../shared/crdt/document.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { POLICY, POLICY_NAME } from "../../../shared/policy/stored-policy.ts";
import { type ScanResult, VERDICTS } from "../../../shared/security/verdict.ts";
import { Recorded } from "../../support/simulated/pulling-node.ts";
import { manifestOf } from "../../support/simulated/sim-cluster.ts";

export const REPOSITORIES = 100;

type Shape = {
  readonly repositories?: number;
  /** The number of an image's repository. By default, images go to the repositories in turn. */
  readonly repositoryOf?: (index: number) => number;
  /** The first is the image's own, and the others are the same in its repository. */
  readonly blobsOf?: (index: number, repo: string) => readonly Buffer[];
  /** How long ago the images were pushed. */
  readonly ageMs?: number;
  /** The text of a policy that is in force from the first start on. */
  readonly policy?: string;
  readonly resultOf?: (index: number) => ScanResult | undefined;
};

function twoBlobs(index: number, repo: string): readonly Buffer[] {
  return [Buffer.alloc(200, `config ${index} `), Buffer.alloc(2_000, `base of ${repo} `)];
}

/** Stores images for us-1. Returns the size of the blobs of all repositories. */
export async function fillWithImages(folder: string, images: number, shape: Shape = {}): Promise<number> {
  const { repositories = REPOSITORIES, blobsOf = twoBlobs, ageMs = 0, policy, resultOf } = shape;
  const { repositoryOf = (index) => index % repositories } = shape;
  const clock = { ...systemClock, wallMs: () => systemClock.wallMs() - ageMs };
  const { kv, close } = await openDataDirectory(folder, new Recorded());
  const deps = { kv, clock, random: systemRandom, telemetry: new Recorded() };
  const metadata = await Metadata.open(deps, {
    cluster: parseClusterId("lab"),
    node: parseNodeId("us-1"),
    region: parseRegion("us"),
  });
  // So that nothing is copied before the policy is applied.
  await metadata.transact("bench", async (transaction) => transaction.putIsUpgraded(true));
  if (policy !== undefined) {
    await metadata.transact("bench", async (transaction) => {
      await transaction.putDocument(POLICY, POLICY_NAME, { version: 1, text: policy });
    });
  }
  let storedBytes = 0;
  const begun = new Set<string>();
  await forEachConcurrently(Array.from({ length: images }).keys(), 256, async (index) => {
    const repo = parseRepositoryName(`bench/app${repositoryOf(index)}`);
    const isFirst = !begun.has(repo);
    begun.add(repo);
    const blobs = blobsOf(index, repo);
    const bytes = manifestOf(blobs);
    const digest = digestOf(bytes);
    const result = resultOf?.(index);
    const link = { kind: "manifest", repo, digest } as const;
    const tag = { kind: "tag", repo, tag: parseTag(`v${index}`) } as const;
    const write = async (transaction: Transaction): Promise<void> => {
      for (const blob of isFirst ? blobs : blobs.slice(0, 1)) {
        transaction.storeBlob(digestOf(blob), blob.length, blob);
        storedBytes += blob.length;
      }
      await transaction.set(link, { kind: "manifest", mediaType: OCI_IMAGE_MANIFEST, size: bytes.length }, bytes);
      await transaction.set(tag, { kind: "tag", digest });
      if (result !== undefined) await transaction.putDocument(VERDICTS, `${repo}@${digest}`, { result });
    };
    await metadata.transact("bench", write, [link, tag, documentKey(VERDICTS, `${repo}@${digest}`)]);
  });
  await close();
  return storedBytes;
}
