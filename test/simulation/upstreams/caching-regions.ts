/** Two simulated regions that cache `app` of one upstream as `hub/app`. */
import type { SimUpstream } from "../../../cluster-sim/ports/sim-upstreams.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseManifest } from "../../../shared/oci/manifest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type Content, descriptorOf, index } from "../../support/fixtures/oci-fixtures.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { bytesIn } from "../../support/simulated/pulling-node.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

export const REPO = parseRepositoryName("hub/app");
export const TTL_MS = 15_000;
export const HUB = { prefix: "hub", url: "http://127.0.0.1:1", tagTtl: "15s" };

type CachingRegions = {
  readonly cluster: SimCluster;
  readonly upstream: SimUpstream;
  readonly world: SimCluster["world"];
  readonly eu: Member;
  readonly us: Member;
  readonly store: (tag: string | undefined, manifest: Content, blobs?: readonly Content[]) => string;
  readonly publish: (version: string, tag?: string) => string;
  /** The platforms have the same layer unless their versions differ. */
  readonly publishIndex: (version: string, armVersion?: string) => Readonly<Record<"top" | "amd64" | "arm64", string>>;
  /** Returns the requests since the last call, without those for blobs. */
  readonly asked: () => readonly string[];
};

export async function cachingRegions(policy: PolicyDocument = {}): Promise<CachingRegions> {
  const cluster = await SimCluster.start(["eu-1", "us-1"]);
  await cluster.apply({ upstreams: [HUB], ...policy });
  const upstream = cluster.upstreams.at(HUB.url);
  const store = (tag: string | undefined, manifest: Content, blobs: readonly Content[] = []): string =>
    upstream.publish(
      tag === undefined ? "app" : `app:${tag}`,
      manifest.bytes,
      blobs.map(({ bytes }) => bytes),
    );
  return {
    cluster,
    upstream,
    world: cluster.world,
    eu: cluster.at("eu-1"),
    us: cluster.at("us-1"),
    store,
    publish: (version: string, tag = "v1"): string => store(tag, ...alpineWithMusl(version)),
    publishIndex: (version: string, armVersion = version) => {
      const entryFor = (architecture: string) => {
        const [manifest, blobs] = alpineWithMusl(architecture === "arm64" ? armVersion : version, architecture);
        store(undefined, manifest, blobs);
        return { ...descriptorOf(manifest), platform: { os: "linux", architecture } };
      };
      const [amd64, arm64] = [entryFor("amd64"), entryFor("arm64")];
      return { top: store("v1", index([amd64, arm64])), amd64: amd64.digest, arm64: arm64.digest };
    },
    asked: (): readonly string[] =>
      upstream.requests.splice(0).flatMap(({ call, name }) => (/blob/i.test(call) ? [] : [`${call} ${name}`])),
  };
}

/** Returns the digest followed by any warning, or the status and message of the refusal. Tries the fast path first. */
export async function pulling({ node }: Member, name = "v1"): Promise<string> {
  const { pullManifest } = node.operations;
  const reference = parseReference(name);
  try {
    const { digest, warning } = pullManifest.getCached(REPO, reference) ?? (await pullManifest.run(REPO, reference));
    return warning === undefined ? digest : `${digest} ${warning}`;
  } catch (cause) {
    if (cause instanceof RegistryError) return `${cause.status} ${cause.message}`;
    throw cause;
  }
}

/** Pulls a manifest and its config, as `ctr` does for every platform, and with `whole` also its layers. */
export async function pullPlatform(member: Member, name: string, parts: "whole" | "metadata" = "whole"): Promise<void> {
  await member.run(async ({ pullManifest, pullBlob }) => {
    const { bytes, mediaType } = await pullManifest.run(REPO, parseReference(name));
    for (const { digest } of parseManifest(bytes, mediaType).blobs.slice(0, parts === "whole" ? undefined : 1)) {
      const blob = await pullBlob.run(REPO, digest, SIGNAL);
      await bytesIn(blob, { start: 0, end: blob.size });
      await blob.close();
    }
  });
}

export async function pull(member: Member, name?: string): Promise<string> {
  return await member.run(async () => await pulling(member, name));
}
