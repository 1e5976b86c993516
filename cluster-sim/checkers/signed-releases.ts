/**
 * Checks the promise to a release job: it either fails and succeeds when it is run again, or its release can be pulled and
 * verified in another region. Any region may be lost at any moment, so the disks must allow for each loss:
 *
 * - When a version is used up, two regions hold the image and its signature. Otherwise no later run could finish it.
 * - When a job succeeds, they hold the tag too.
 * - When everything is healed, each job that has not succeeded does, and another region serves every release.
 */
import type { Node } from "../../nodes/node.ts";
import { type RegisterKey, targetOf } from "../../shared/crdt/register.ts";
import { digestOf } from "../../shared/oci/digest.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import type { Tag } from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import { type Image, imageWith, manifestsIn, signatureOf } from "../model/images.ts";
import { keyNameOf } from "../model/oracle.ts";
import { RESTRICTED as repo, restrictionsOf } from "../model/policies.ts";
import type { Probes } from "../model/probes.ts";
import type { WorkStep } from "../model/work-plan.ts";
import type { Story } from "../stories/story.ts";
import { pulledBlob, referrersAt } from "./convergence.ts";
import type { HealedPlacementDeps } from "./placement/healed-placement.ts";

const PROMISE = "a signed release survives";

export type SignedReleasesDeps = HealedPlacementDeps & { readonly probes: Probes; readonly story: Story };

/** A step of a job, at the node that takes it. */
export type Step = Pick<WorkStep, "tag" | "number" | "skipsKnown"> & {
  readonly host: NodeHost;
  readonly node: Node;
  readonly signal: AbortSignal;
};

export class SignedReleases {
  readonly #deps: SignedReleasesDeps;
  /** Where each job has last succeeded. */
  readonly #succeededIn = new Map<Tag, string>();
  #isHealed = false;

  constructor(deps: SignedReleasesDeps) {
    this.#deps = deps;
  }

  /** To be called when the tag is written, whatever its client is told later. */
  tagged(host: NodeHost, tag: Tag, image: Image): void {
    this.#expectTwoRegions(`${host.name} has used up ${tag}`, image, []);
  }

  succeeded(host: NodeHost, tag: Tag, image: Image): void {
    const { probes } = this.#deps;
    this.#expectTwoRegions(`${host.name} has acknowledged ${tag}`, image, [{ kind: "tag", repo, tag }]);
    if (!this.#isHealed) probes.hit("a signed release examined");
    if (this.#succeededIn.has(tag)) probes.hit("a signed release pushed again");
    this.#succeededIn.set(tag, host.region);
  }

  async checkHealed(runJob: (step: Step) => Promise<void>): Promise<void> {
    const { story, hosts, probes, findings } = this.#deps;
    const { signal } = new AbortController();
    const { barred } = restrictionsOf(story.settings);
    const allowed = hosts.filter(({ node, region }) => node !== undefined && region !== barred);
    const lastRuns = new Map(story.work.filter(({ kind }) => kind === "job-push").map((step) => [step.tag, step]));
    this.#isHealed = true;
    for (const [tag, step] of lastRuns) {
      const host = allowed.find(({ name }) => name === step.node) ?? allowed[0];
      if (!this.#succeededIn.has(tag)) {
        probes.hit("a failed job run again");
        await this.#expectAt(
          host,
          `the job for ${tag}`,
          async (node, at) => await runJob({ ...step, host: at, node, signal }),
        );
        findings.expect(this.#succeededIn.has(tag), PROMISE, () => `the job for ${tag} has not succeeded`);
      }
      const other = allowed.find(({ region }) => region !== this.#succeededIn.get(tag));
      await this.#expectAt(other, `the deployment of ${tag}`, async (node) => await deploy(node, tag, signal));
    }
  }

  async #expectAt(
    host: NodeHost | undefined,
    what: string,
    request: (node: Node, host: NodeHost) => Promise<void>,
  ): Promise<void> {
    const { findings } = this.#deps;
    if (host === undefined) return findings.add(PROMISE, `no node is left for ${what}`);
    try {
      await host.ask(async (node) => await request(node, host));
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      findings.add(PROMISE, `${what} fails at ${host.name}: ${cause.message}`);
    }
  }

  #expectTwoRegions(told: string, image: Image, tags: readonly RegisterKey[]): void {
    const { hosts, oracle, findings } = this.#deps;
    const manifests = [...manifestsIn(image), signatureOf(image)];
    const expectHeld = (name: string, isHolder: (host: NodeHost) => boolean): void => {
      // A node that has left has handed its copies over, perhaps to the other region, which copies them back.
      const regions = new Set(hosts.filter((host) => host.isGone || isHolder(host)).map(({ region }) => region));
      findings.expect(regions.size >= 2, PROMISE, () => `${told}, and ${regions.size} regions hold ${name}`);
    };
    for (const key of [...tags, ...manifests.map(({ digest }) => ({ kind: "manifest", repo, digest }) as const)]) {
      const writes = oracle
        .writesTo(key)
        .filter(({ version }) => version.value.kind === "manifest" || targetOf(version) === image.digest);
      expectHeld(keyNameOf(key), (host) => writes.some(({ version }) => host.holds(version.dot)));
    }
    for (const { name, blobs } of manifests) {
      for (const blob of blobs) expectHeld(`a blob of ${name}`, (host) => host.holdsBlob(digestOf(blob)));
    }
  }
}

/** Finds and reads the signature, as `cosign verify` does. @throws {RegistryError} */
export async function verify(node: Node, image: Image, signal: AbortSignal): Promise<void> {
  const signature = signatureOf(image);
  if (!(await referrersAt(node, repo, image.digest)).includes(signature.digest)) {
    throw new RegistryError("MANIFEST_UNKNOWN", undefined, { message: `${image.name} has no signature` });
  }
  await pull(node, signature, signal);
}

async function deploy(node: Node, tag: Tag, signal: AbortSignal): Promise<void> {
  const image = imageWith((await node.operations.pullManifest.run(repo, { kind: "tag", tag })).digest);
  await verify(node, image, signal);
  await pull(node, image, signal);
}

async function pull(node: Node, image: Image, signal: AbortSignal): Promise<void> {
  for (const { digest, blobs } of manifestsIn(image)) {
    await node.operations.pullManifest.run(repo, { kind: "digest", digest });
    for (const blob of blobs) await pulledBlob(node, repo, digestOf(blob), signal);
  }
}
