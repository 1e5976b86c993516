/** Stock clients push in one region and pull in another. `accounts.test.ts` does that with Docker and skopeo. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { meridian } from "../support/clients/cli-workspace.ts";
import { startContainerd } from "../support/clients/container-runtimes.ts";
import { run } from "../support/deploy/programs.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { HOST, startTestCluster } from "../support/test-node.ts";
import { ARCHITECTURE, imageFor } from "../support/upstreams/unpackable-image.ts";

const [cluster, { path: folder, remove }] = await Promise.all([startTestCluster("clients"), temporaryFolder()]);
afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
  await remove();
});
const [eu, ap] = [`${HOST}:${cluster.eu.port}`, `${HOST}:${cluster.ap.port}`];
const { manifest, blobs } = imageFor("source", ARCHITECTURE);
await cluster.eu.client.pushManifest("source", "v1", manifest, blobs);

async function runLine(line: string): Promise<string> {
  const [program = "", ...words] = line.split(" ");
  return (await run(program, words, { cwd: folder, env: { HOME: folder, DOCKER_CONFIG: folder } })).stdout;
}

async function untilKnownInAp(image: string): Promise<void> {
  await meridian(`wait ${eu}/${image} --regions ap --level known`);
}

test("containerd pushes an image and pulls it in another region", needs("root", "containerd"), async () => {
  await using containerd = await startContainerd(folder);
  await containerd.ctr("content", "fetch", "--plain-http", `${eu}/source:v1`);

  await containerd.ctr("images", "push", "--plain-http", `${eu}/containerd:v1`, `${eu}/source:v1`);
  await untilKnownInAp("containerd:v1");
  // Otherwise it would download no layer.
  await containerd.ctr("images", "rm", "--sync", `${eu}/source:v1`);
  await containerd.ctr("images", "pull", "--plain-http", "--snapshotter=native", `${ap}/containerd:v1`);

  expect(await containerd.ctr("images", "list")).toContain(manifest.digest);
});

test("crane pushes an image and validates it in another region", needs("crane"), async () => {
  await runLine(`crane pull --format oci ${eu}/source:v1 layout`);

  await runLine(`crane push layout ${eu}/crane:v1`);
  await untilKnownInAp("crane:v1");

  expect(await runLine(`crane validate --remote ${ap}/crane:v1`)).toContain("PASS");
  expect(await runLine(`crane digest ${ap}/crane:v1`)).toBe(`${manifest.digest}\n`);
});

test("oras pushes a file and pulls it in another region", needs("oras"), async () => {
  await writeFile(join(folder, "notes.txt"), "notes\n");

  await runLine(`oras push --plain-http ${eu}/oras:v1 notes.txt`);
  await untilKnownInAp("oras:v1");
  await runLine(`oras pull --plain-http --output files ${ap}/oras:v1`);

  expect(await readFile(join(folder, "files/notes.txt"), "utf8")).toBe("notes\n");
});

test("helm pushes a chart and pulls it in another region", needs("helm"), async () => {
  for (const name of ["app", "charts"]) await mkdir(join(folder, name));
  await writeFile(join(folder, "app/Chart.yaml"), "{ apiVersion: v2, name: app, version: 1.0.0 }");
  await runLine("helm package app");

  await runLine(`helm push --plain-http app-1.0.0.tgz oci://${eu}/helm`);
  await untilKnownInAp("helm/app:1.0.0");
  await runLine(`helm pull --plain-http --destination charts --version 1.0.0 oci://${ap}/helm/app`);

  expect(await readFile(join(folder, "charts/app-1.0.0.tgz"))).toEqual(await readFile(join(folder, "app-1.0.0.tgz")));
});
