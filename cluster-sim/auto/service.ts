/** A repository that only one region pulls, with its releases. */
import type { Region } from "../../shared/cluster/identity.ts";
import { invariant } from "../../shared/invariant.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../shared/oci/media-types.ts";
import {
  parseReference,
  parseRepositoryName,
  type Reference,
  type RepositoryName,
} from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";

const { signal } = new AbortController();
const actor = "client";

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
    const [config, ...layers] = blobs.map((blob) => ({
      mediaType: "application/octet-stream",
      digest: digestOf(blob),
      size: blob.length,
    }));
    const bytes = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: OCI_IMAGE_MANIFEST, config, layers }));
    const release = {
      reference: parseReference(tag),
      blobs: blobs.map((blob) => digestOf(blob)),
      isAcknowledged: false,
    };
    this.releases.push(release);
    await host.ask(async ({ operations }) => {
      for (const blob of blobs) {
        await operations.pushBlob({ repo, digest: digestOf(blob), body: once(blob), actor }, signal);
      }
      const precondition = { oneOf: undefined, noneOf: undefined };
      const content = { bytes, contentType: undefined, tags: [] };
      await operations.pushManifest.run(
        { repo, reference: release.reference, ...content, precondition, actor },
        signal,
      );
    });
    release.isAcknowledged = true;
  }

  async pull(host: NodeHost): Promise<void> {
    const release = this.#latest();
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

  /** Reads the manifest as a pusher and a scanner do. */
  async inspect(host: NodeHost): Promise<void> {
    const { reference } = this.#latest();
    await host.ask(async ({ operations: { pullManifest } }) => {
      await pullManifest.head(this.repo, reference);
      await pullManifest.run(this.repo, reference, { isInspecting: true });
    });
  }

  #latest(): Release {
    const release = this.releases.findLast(({ isAcknowledged }) => isAcknowledged);
    invariant(release !== undefined, "a run begins with a release");
    return release;
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
