/** A repository that only one region pulls, with its releases. */
import type { Region } from "../../shared/cluster/identity.ts";
import { invariant } from "../../shared/invariant.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import {
  parseReference,
  parseRepositoryName,
  type Reference,
  type RepositoryName,
} from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import { pushImage } from "../steps/push-image.ts";

const { signal } = new AbortController();

export type Release = { readonly reference: Reference; readonly blobs: readonly Digest[]; isAcknowledged: boolean };

export class Service {
  readonly repo: RepositoryName;
  readonly region: Region;
  readonly releases: Release[] = [];

  constructor(name: string, region: Region) {
    this.repo = parseRepositoryName(`${region}/${name}`);
    this.region = region;
  }

  async release(host: NodeHost): Promise<void> {
    const { repo } = this;
    const tag = `v${this.releases.length}`;
    const blobs = [100, 2_000, 30_000].map((size) => Buffer.alloc(size, `${repo}:${tag} `));
    const release = {
      reference: parseReference(tag),
      blobs: blobs.map((blob) => digestOf(blob)),
      isAcknowledged: false,
    };
    this.releases.push(release);
    await host.ask(async (node) => await pushImage(node, { repo, reference: release.reference, blobs }));
    release.isAcknowledged = true;
  }

  async pull(host: NodeHost, release = this.#latest()): Promise<void> {
    await host.ask(async ({ operations }) => {
      await operations.pullManifest.run(this.repo, release.reference);
      for (const digest of release.blobs) {
        const blob = await operations.pullBlob.run(this.repo, digest, signal);
        try {
          for await (const _ of blob.read({ start: 0, end: blob.size }, signal));
        } finally {
          await blob.close();
        }
      }
    });
  }

  /** Reads the manifest as a pusher, a scanner and an update bot do. */
  async inspect(host: NodeHost): Promise<void> {
    const { reference } = this.#latest();
    await host.ask(async ({ operations: { pullManifest } }) => {
      await pullManifest.head(this.repo, reference);
      await pullManifest.run(this.repo, reference, { isInspecting: true });
      await pullManifest.run(this.repo, reference);
    });
  }

  #latest(): Release {
    const release = this.releases.findLast(({ isAcknowledged }) => isAcknowledged);
    invariant(release !== undefined, "a run begins with a release");
    return release;
  }
}
