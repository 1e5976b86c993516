import { cp, realpath, writeFile } from "node:fs/promises";
import { join } from "node:path";

import { IS_SOAK } from "../runner/effort.ts";
import { temporaryFolder } from "../temporary-folder.ts";
import { docker, run } from "./programs.ts";

export const IMAGE = "meridian:test";
export const NODE_IMAGE = "meridian-node:test";

/** Builds `IMAGE` with `make image`; in a soak with plain `docker build`, which downloads all packages. */
export async function buildImage(): Promise<void> {
  if (IS_SOAK) await buildImageFromSources(IMAGE, NODE_IMAGE);
  else await run("make", ["image", `IMAGE=${IMAGE}`, `NODE_IMAGE=${NODE_IMAGE}`]);
}

/** Runs the manual's `docker build`, on a base that it makes under the name `nodeImage`. */
export async function buildImageFromSources(image: string, nodeImage: string): Promise<void> {
  const npmImage = `${nodeImage}-npm`;
  await buildNpmImage(nodeImage, npmImage);
  const base = `--build-arg=NODE_IMAGE=${npmImage}`;
  await docker("build", "--network=host", base, "--file=deploy/Dockerfile", `--tag=${image}`, ".");
}

/** Stands in for the official image: this machine's Node and npm, set to this machine's package registry. */
async function buildNpmImage(nodeImage: string, npmImage: string): Promise<void> {
  await run("deploy/base-image", [process.execPath, nodeImage]);
  const { path, remove } = await temporaryFolder();
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.defer(remove);
  const npm = await realpath((await run("sh", ["-c", "command -v npm"])).stdout.trim());
  const registry = (await run("npm", ["config", "get", "registry"])).stdout.trim();
  const authorities = process.env["NODE_EXTRA_CA_CERTS"];
  await cp(join(npm, "../.."), join(path, "npm"), { recursive: true, dereference: true });
  const bundlerLibraries = await run("sh", ["-c", "ldd node_modules/@rolldown/*-gnu/*.node"]);
  for (const file of ["/usr/bin/env", ...(bundlerLibraries.stdout.match(/(?<==> )\/\S+/g) ?? [])]) {
    await cp(file, join(path, file), { dereference: true });
  }
  if (authorities !== undefined) await cp(authorities, join(path, "ca.crt"), { dereference: true });
  const lines = [
    `FROM ${nodeImage}`,
    "COPY . /",
    `RUN ["node", "-e", "fs.symlinkSync('/npm/bin/npm-cli.js', '/usr/local/bin/npm')"]`,
    `ENV npm_config_registry=${registry} ${authorities === undefined ? "" : "npm_config_cafile=/ca.crt"}`,
  ];
  await writeFile(join(path, "Dockerfile"), lines.join("\n"));
  await docker("build", `--tag=${npmImage}`, path);
}
