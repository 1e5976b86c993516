/** Invented advisories, and images that they apply to, so that real Trivy runs without a network. */
import { mkdir, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { gzipSync } from "node:zlib";

import { OCI_IMAGE_CONFIG, OCI_LAYER_TAR_GZIP } from "../../../shared/oci/media-types.ts";
import { type Content, content, descriptorOf, digestOf, EMPTY, image } from "../fixtures/oci-fixtures.ts";
import { tarOf } from "../fixtures/tar-archive.ts";
import { boltFile } from "./bolt-file.ts";

export type Pushable = readonly [manifest: Content, parts: readonly [config: Content, layer: Content]];
/** Critical vulnerabilities of musl, each with the version that fixes it. */
type Advisories = Readonly<Record<string, string>>;

export type Files = Readonly<Record<string, string>>;

export function muslFiles(version: string): Files {
  return { "lib/apk/db/installed": `P:musl\nV:${version}\no:musl\n\n` };
}

/** Trivy knows no end of life for this release, so no test depends on the date. */
export const ALPINE: Files = { "etc/alpine-release": "3.99.0\n" };

export function alpineWithMusl(version: string, architecture = "amd64"): Pushable {
  return imageWith({ ...ALPINE, ...muslFiles(version) }, architecture);
}

export function imageWith(files: Files, architecture = "amd64"): Pushable {
  const tar = tarOf(Object.entries(files).map(([name, bytes]) => ({ name, bytes })));
  const rootfs = { type: "layers", diff_ids: [digestOf(tar)] };
  const config = content(JSON.stringify({ architecture, os: "linux", rootfs }), OCI_IMAGE_CONFIG);
  const layer = content(gzipSync(tar), OCI_LAYER_TAR_GZIP);
  return [image({ config, layers: [layer] }), [config, layer]];
}

/** The database in the form in which Trivy downloads it from a registry. */
export function databaseArtifact(advisories: Advisories): Pushable {
  const layer = content(
    gzipSync(tarOf(databaseFiles(advisories))),
    "application/vnd.aquasec.trivy.db.layer.v1.tar+gzip",
  );
  const annotations = { "org.opencontainers.image.title": "db.tar.gz" };
  return [image({ layers: [{ ...descriptorOf(layer), annotations }] }), [EMPTY, layer]];
}

/** An index that knows no JAR. */
export function javaIndexArtifact(): Pushable {
  const files = [
    { name: "trivy-java.db", bytes: "" },
    { name: "metadata.json", bytes: JSON.stringify({ Version: 1, NextUpdate: "2099-01-01T00:00:00Z" }) },
  ];
  const layer = content(gzipSync(tarOf(files)), "application/vnd.aquasec.trivy.javadb.layer.v1.tar+gzip");
  const annotations = { "org.opencontainers.image.title": "javadb.tar.gz" };
  return [image({ layers: [{ ...descriptorOf(layer), annotations }] }), [EMPTY, layer]];
}

export async function installDatabase(cacheDir: string, advisories: Advisories): Promise<void> {
  await mkdir(join(cacheDir, "db"), { recursive: true });
  for (const { name, bytes } of databaseFiles(advisories)) {
    await writeFile(join(cacheDir, name), bytes);
    await rename(join(cacheDir, name), join(cacheDir, "db", name));
  }
}

function databaseFiles(advisories: Advisories) {
  const bucketOf = (describe: (fixed: string) => object) =>
    Object.fromEntries(Object.entries(advisories).map(([id, fixed]) => [id, JSON.stringify(describe(fixed))]));
  const musl = bucketOf((fixed) => ({ FixedVersion: fixed }));
  const buckets = {
    "alpine 3.99": { musl },
    "alpine edge": { musl },
    "ubuntu 16.04-ESM": { musl },
    vulnerability: bucketOf(() => ({ Severity: "CRITICAL", Title: "overflow" })),
  };
  const metadata = { Version: 2, UpdatedAt: new Date(), DownloadedAt: new Date(), NextUpdate: "2099-01-01T00:00:00Z" };
  return [
    { name: "trivy.db", bytes: boltFile(buckets) },
    { name: "metadata.json", bytes: JSON.stringify(metadata) },
  ];
}
