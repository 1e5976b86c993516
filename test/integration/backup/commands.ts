import { randomUUID } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect } from "vitest";
import type { BackupResult } from "../../../nodes/cli/backup/take-backup.ts";
import { relativeBlobPath } from "../../../nodes/platform/blobs/blob-directories.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import type { ConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { layerOf } from "../storage/images.ts";

/** Returns a function that names new paths, which are removed after the tests of the calling file. */
export async function scratchPaths(): Promise<() => string> {
  const scratch = await temporaryFolder();
  afterAll(scratch.remove);
  return () => join(scratch.path, randomUUID());
}

export function fileOf(tag: string): string {
  return relativeBlobPath(parseDigest(layerOf(tag).digest));
}

export async function tryBackup(
  { registry }: ConfiguredNode,
  dir: string,
  ...flags: readonly string[]
): Promise<Typed> {
  return await type(["backup", dir, "--server", `http://${registry}`, "--format", "json", "-q", ...flags]);
}

export async function backup(node: ConfiguredNode, dir: string, ...flags: readonly string[]): Promise<BackupResult> {
  const typed = await tryBackup(node, dir, ...flags);
  expect(typed).toMatchObject({ exitCode: 0, err: "" });
  const result: BackupResult = JSON.parse(typed.out);
  return result;
}

export async function restore(dir: string, ...flags: readonly string[]): Promise<string> {
  const data = `${dir}-${randomUUID()}`;
  expect(await type(["restore", dir, "--data", data, "-q", ...flags])).toMatchObject({ exitCode: 0, err: "" });
  return data;
}

export async function flipBit(path: string): Promise<void> {
  const bytes = await readFile(path);
  bytes.writeUInt8(bytes.readUInt8(30) ^ 1, 30);
  await writeFile(path, bytes);
}

export async function applyPolicy({ registry }: ConfiguredNode, file: string, policy: string): Promise<void> {
  await writeFile(file, policy);
  expect(await type(["policy", "apply", file, "--server", `http://${registry}`])).toMatchObject({ exitCode: 0 });
}
