/** One repository as a client of one simulated node sees it. Its manifests need no blobs. */

import { registerAt } from "../../../cluster-sim/checkers/honesty.ts";
import type { RetentionRun } from "../../../nodes/cluster/retention/retention.ts";
import type { Tunables } from "../../../nodes/node.ts";
import { asImport } from "../../../nodes/registry/manifests/import-push.ts";
import type { PushManifestRequest } from "../../../nodes/registry/manifests/push-manifest.ts";
import type { PushIntent } from "../../../nodes/registry/manifests/repeated-push.ts";
import { winnerOf } from "../../../shared/crdt/register.ts";
import { invariant } from "../../../shared/invariant.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import { type Content, index } from "../../support/fixtures/oci-fixtures.ts";
import { pushRequest } from "../../support/simulated/exporting.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { headBeforePush } from "../placement/placing.ts";

const repo = parseRepositoryName("ci/app");
const actor = "ada";

export function named(name: string, children: readonly Content[] = [], fields = {}): Content {
  return index(children, { fields: { annotations: { name }, ...fields } });
}

export function signatureTag({ digest }: Content): string {
  return `${digest.replace(":", "-")}.sig`;
}

function requestFor({ bytes }: Content, reference: string): PushManifestRequest {
  return { ...pushRequest(repo, reference, bytes), actor };
}

export class Repository {
  readonly member: Member;

  constructor(member: Member) {
    this.member = member;
  }

  async push(content: Content, reference = content.digest): Promise<void> {
    await this.member.run(async ({ pushManifest }) => await pushManifest.run(requestFor(content, reference), SIGNAL));
  }

  async import(content: Content, tag: string): Promise<void> {
    const request = asImport(requestFor(content, tag), "keep");
    await this.member.run(async ({ pushManifest }) => await pushManifest.run(request, SIGNAL));
  }

  /** Sends a pusher's HEAD, and the manifest unless that finds it. Returns whether it was sent. */
  async pushHeadFirst(content: Content, reference: string, pusher: PushIntent): Promise<boolean> {
    const isFound = (await headBeforePush(this.member, `${repo}:${reference}`, pusher)) === content.digest;
    if (!isFound) await this.push(content, reference);
    return !isFound;
  }

  async choose(tag: string, { digest }: Content, { isAdmin }: { readonly isAdmin: boolean }): Promise<void> {
    const request = { repo, tag: parseTag(tag), to: parseDigest(digest), actor, mayResolveConflict: isAdmin };
    await this.member.run(async ({ rollbackTag }) => await rollbackTag(request, SIGNAL));
  }

  async remove(reference: string): Promise<void> {
    await this.member.run(
      async ({ deleteManifest }) => await deleteManifest({ repo, reference: parseReference(reference), actor }),
    );
  }

  /** Returns the digest that a pull gets. */
  async resolve(reference: string): Promise<string | undefined> {
    try {
      return (
        await this.member.run(async ({ pullManifest }) => await pullManifest.run(repo, parseReference(reference)))
      ).digest;
    } catch (cause) {
      if (cause instanceof RegistryError && cause.status === 404) return undefined;
      throw cause;
    }
  }

  /** Asks no peer, so no time passes. */
  async has({ digest }: Content): Promise<boolean> {
    const { node } = this.member;
    const register = await this.member.run(
      async () => await registerAt(node, { kind: "manifest", repo, digest: parseDigest(digest) }),
    );
    return register !== undefined && winnerOf(register)?.value.kind === "manifest";
  }

  /** Returns the names of those manifests that can be pulled. */
  async present(manifests: Readonly<Record<string, Content>>): Promise<readonly string[]> {
    const names: string[] = [];
    for (const [name, { digest }] of Object.entries(manifests)) {
      if ((await this.resolve(digest)) === digest) names.push(name);
    }
    return names;
  }

  async tags(): Promise<readonly string[]> {
    return (await this.member.run(async ({ listTags }) => await listTags(repo, { limit: 1_000 }))).entries;
  }

  async history(tag: string): Promise<readonly string[]> {
    const moves = await this.member.run(async ({ listHistory }) => await listHistory(repo, parseTag(tag)));
    return moves.map(({ author, outcome }) => `${author.actor}, ${outcome}`);
  }

  async conflicts(): Promise<readonly string[]> {
    const { entries } = await this.member.run(async ({ listConflicts }) => await listConflicts.run({ limit: 100 }));
    return entries.map(({ tag }) => tag);
  }

  async runRetention(): Promise<RetentionRun> {
    return await this.member.run(async ({ retention }) => await retention.run(SIGNAL));
  }
}

export type Regions = {
  readonly cluster: SimCluster;
  /** At the node that carries out retention for the repository. */
  readonly owner: Repository;
  readonly other: Repository;
  readonly all: readonly Repository[];
};

export async function startRegions(policy: PolicyDocument, tunables: Tunables = {}): Promise<Regions> {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"], { tunables });
  await cluster.apply(policy);
  const regions = cluster.at("eu-1").node.operations.placement.map.ring.regionsFor(repo);
  const all = regions.map((region) => new Repository(cluster.at(`${region}-1`)));
  const [owner, other] = all;
  invariant(owner !== undefined && other !== undefined, "the regions have met");
  return { cluster, owner, other, all };
}
