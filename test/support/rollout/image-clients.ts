/** Real clients that push an OCI layout to a `RolloutCluster`, and pull from it. Each verifies what it pulls. */
import { copyFile, mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { containerdClient } from "../containerd-client/containerd-client.ts";
import { run } from "../deploy/programs.ts";
import { digestOf } from "../fixtures/oci-fixtures.ts";
import type { RolloutCluster } from "./rollout-cluster.ts";

export type ImageClient = {
  readonly push: (reference: string, folder: string) => Promise<unknown>;
  /** Returns the image's digest. */
  readonly pull: (reference: string, folder: string) => Promise<string>;
};

export function containerdFor({ caFile, adminPassword }: RolloutCluster): ImageClient {
  const login = [`-ca=${caFile}`, `-user=admin:${adminPassword}`];
  return {
    push: async (reference, folder) => await containerdClient(...login, "push", reference, folder),
    pull: async (reference, folder) => await containerdClient(...login, "pull", reference, folder),
  };
}

export async function skopeoFor({ caFile, adminPassword }: RolloutCluster, certificates: string): Promise<ImageClient> {
  await mkdir(certificates);
  await copyFile(caFile, join(certificates, "ca.crt"));
  const copy = async (side: "src" | "dest", source: string, target: string): Promise<unknown> => {
    const login = [`--${side}-cert-dir=${certificates}`, `--${side}-creds=admin:${adminPassword}`];
    // Without `--preserve-digests`, skopeo compresses the layer.
    return await run("skopeo", ["--insecure-policy", "copy", "--preserve-digests", ...login, source, target]);
  };
  return {
    push: async (reference, folder) => await copy("dest", `oci:${folder}:1`, `docker://${reference}`),
    pull: async (reference, folder) => {
      await copy("src", `docker://${reference}`, `dir:${folder}`);
      return digestOf(await readFile(join(folder, "manifest.json")));
    },
  };
}

export async function craneFor(
  { caFile, adminPassword, warm, cold }: RolloutCluster,
  settings: string,
): Promise<ImageClient> {
  const login = { username: "admin", password: adminPassword };
  await mkdir(settings);
  await writeFile(
    join(settings, "config.json"),
    JSON.stringify({ auths: { [warm.registry]: login, [cold.registry]: login } }),
  );
  const env = { DOCKER_CONFIG: settings, SSL_CERT_FILE: caFile };
  return {
    push: async (reference, folder) => await run("crane", ["push", folder, reference], { env }),
    pull: async (reference, folder) => {
      await run("crane", ["pull", "--format=oci", reference, folder], { env });
      const index: { manifests: { digest: string }[] } = JSON.parse(await readFile(join(folder, "index.json"), "utf8"));
      return index.manifests.map(({ digest }) => digest).join();
    },
  };
}
