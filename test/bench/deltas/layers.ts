/** Pairs of gzip layers with real files, before and after a change. Node's zlib compresses them. */
import { createHash } from "node:crypto";
import { mkdtemp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { installApp, type Release } from "../../support/deploy/npm-app.ts";
import { run } from "../../support/deploy/programs.ts";
import { probe } from "../../support/runner/requirements.ts";
import { SkippedCell } from "../harness/report.ts";
import type { Blob } from "../pushes.ts";

export type Change = { readonly base: Blob; readonly layer: Blob };

/** About 10 MB with gzip. */
const PACKAGES = [
  "@aws-sdk",
  "@grpc",
  "@smithy",
  "axe-core",
  "fastify",
  "playwright-core",
  "protobufjs",
  "svelte",
  "typebox",
  "undici",
  "vite",
  "zod",
];

export async function upgradeNpmPackage(folder: string): Promise<Change> {
  return await changeOf(folder, async (root, release) => await installApp(root, release, PACKAGES));
}

/** The line adds code, and so moves the addresses after it. */
export async function addLineToGoServer(folder: string): Promise<Change> {
  const { available, reason } = probe("go");
  if (!available) throw new SkippedCell(reason);
  return await changeOf(folder, async (root, release) => {
    const source = `package main
      import ("encoding/json"; "log"; "net/http")
      func main() {
        http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
          ${release === "v2" ? 'log.Printf("request for %s", r.URL.Path)' : ""}
          json.NewEncoder(w).Encode(r.Header)
        })
        log.Fatal(http.ListenAndServe(":8080", nil))
      }`;
    await writeFile(join(folder, "main.go"), source);
    await run("go", ["build", "-ldflags=-s -w", "-o", join(root, "server"), "main.go"], { cwd: folder });
  });
}

/**
 * Repeats both layers as gzip members until they have `bytes`, which costs neither compression nor memory. A delta
 * refers only to the base, never to its own output, so it pays for the change in every member.
 */
export function enlarged({ base, layer }: Change, bytes: number): Change {
  const length = Math.ceil(bytes / layer.size);
  const repeated = ({ parts }: Blob): Blob => blobOf(Array.from({ length }, () => parts).flat());
  return { base: repeated(base), layer: repeated(layer) };
}

async function changeOf(folder: string, fill: (root: string, release: Release) => Promise<void>): Promise<Change> {
  const layerOf = async (release: Release): Promise<Blob> => {
    const root = await mkdtemp(join(folder, "layer-"));
    await fill(root, release);
    await run("tar", ["--sort=name", "-cf", `${root}.tar`, "-C", root, "."]);
    return blobOf([await promisify(gzip)(await readFile(`${root}.tar`))]);
  };
  return { base: await layerOf("v1"), layer: await layerOf("v2") };
}

function blobOf(parts: readonly Uint8Array[]): Blob {
  const hash = createHash("sha256");
  for (const part of parts) hash.update(part);
  return { digest: `sha256:${hash.digest("hex")}`, parts, size: parts.reduce((sum, { length }) => sum + length, 0) };
}
