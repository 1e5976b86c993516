/** A simulated cluster that follows an upstream, whose `app` is `hub/app` here. */
import type { SimUpstream } from "../../../cluster-sim/ports/sim-upstreams.ts";
import type { SyncRuleJson } from "../../../shared/api/sync.ts";
import { parseManifest } from "../../../shared/oci/manifest.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type Content, config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

export const URL = "http://127.0.0.1:1";
export const EVERY_MS = 60_000;
/** A round, and its copies. */
export const ROUND_MS = EVERY_MS + 10_000;

type Upstream = NonNullable<PolicyDocument["upstreams"]>[number];
type Rule = Partial<NonNullable<Upstream["follow"]>[number]>;

export function policyOf(rules: readonly Rule[], upstream: Partial<Upstream> = {}): PolicyDocument {
  const follow = rules.map((rule) => ({ match: "app", every: "1m", ...rule }));
  return { upstreams: [{ prefix: "hub", url: URL, follow, ...upstream }] };
}

export class Following {
  readonly cluster: SimCluster;
  readonly source: SimUpstream;
  readonly first: Member;

  private constructor(cluster: SimCluster) {
    this.cluster = cluster;
    this.source = cluster.upstreams.at(URL);
    this.first = cluster.at("eu-1");
  }

  static async start(names: readonly string[] = ["eu-1"]): Promise<Following> {
    return new Following(await SimCluster.start(names));
  }

  async follow(policy: PolicyDocument): Promise<void> {
    await this.cluster.apply(policy);
    await this.pass(10_000);
  }

  async pass(ms: number): Promise<void> {
    await this.cluster.world.runFor(ms);
  }

  /** `name` is `REPOSITORY` or `REPOSITORY:TAG`. */
  store(name: string, manifest: Content, blobs: readonly Content[] = []): Content {
    this.source.publish(
      name,
      manifest.bytes,
      blobs.map(({ bytes }) => bytes),
    );
    return manifest;
  }

  publish(name: string, seed = name, size?: number): Content {
    const [own, ...layers] = [config(seed), layer(seed, size)];
    return this.store(name, image({ config: own, layers }), [own, ...layers]);
  }

  /** The requests of this kind since the last call. */
  asked(kind: SimUpstream["requests"][number]["call"]): SimUpstream["requests"] {
    return this.source.requests.splice(0).filter(({ call }) => call === kind);
  }

  async tags(member = this.first, repo = "hub/app"): Promise<Readonly<Record<string, string>>> {
    const { tags } = await member
      .run(async ({ listDigests }) => await listDigests.run(parseRepositoryName(repo)))
      .catch(() => ({ tags: [] }));
    return Object.fromEntries(tags.map(({ tag, digest }) => [tag, digest]));
  }

  /** Whether the cluster has the manifest, and the node its blobs. No upstream is asked. */
  async holds({ digest, bytes }: Content, member = this.first): Promise<boolean> {
    const resolved = await member
      .run(
        async ({ pullManifest }) => await pullManifest.resolve(parseRepositoryName("hub/app"), parseReference(digest)),
      )
      .catch(() => undefined);
    const { blobs } = parseManifest(bytes, undefined);
    return resolved === digest && blobs.every((blob) => member.disk.image().has(blob.digest));
  }

  async status(member = this.first): Promise<SyncRuleJson | undefined> {
    return (await member.run(async ({ describeSync }) => await describeSync.status(SIGNAL))).rules[0];
  }
}
