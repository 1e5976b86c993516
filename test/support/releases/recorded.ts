/**
 * What a release has stored, and what it answered about it. `record.ts` writes both. Never record a release again:
 * the point is that its own program wrote the data.
 *
 * `NAME.tar.gz` has `data/` of a killed node with accounts and an evicted peer, its `backup/`, and the data directory of
 * its `edge/`. A node on S3 also has the objects of its `bucket/`.
 */
import { execFileSync } from "node:child_process";
import { globSync } from "node:fs";
import { mkdir, readFile } from "node:fs/promises";
import { basename, join } from "node:path";
import type { RegistryClient } from "../clients/registry-client.ts";
import { digestOf } from "../fixtures/oci-fixtures.ts";

/** By path: the digest of the body, or the status if it was not 200. */
type Answers = Readonly<Record<string, string | number>>;

export type Recorded = {
  readonly writtenMs: number;
  /** `deploy` and `shop-17` are robots, `alice` has her permissions through a group, and `bob` was removed. */
  readonly passwords: Readonly<Record<string, string>>;
  /** `stable` went from one over two to three. Five was deleted with its tags. */
  readonly images: Readonly<Record<"two" | "five", { readonly digest: string; readonly layer: string }>>;
  /** The location of an open upload, which has received `first half, `. */
  readonly upload: string;
  /** By account. */
  readonly answers: Readonly<Record<string, Answers>>;
  /** What the edge answered while its hub was down. */
  readonly edgeAnswers: Answers;
  /** By path below `/api/v1`. */
  readonly documents: Readonly<Record<string, object>>;
  readonly audit: readonly object[];
};

export const RECORDINGS = join(import.meta.dirname, "recordings");
/** So that no request counts as a pull. */
export const INSPECT = { "Meridian-Purpose": "inspect" };

/** Returns the recordings of nodes with this kind of blob store, the oldest release first. */
export async function readRecordings(store: "files" | "bucket"): Promise<readonly (Recorded & { name: string })[]> {
  const names = globSync("*.json", { cwd: RECORDINGS }).map((file) => basename(file, ".json"));
  const wanted = names
    .filter((name) => name.endsWith("-bucket") === (store === "bucket"))
    .toSorted(new Intl.Collator("en", { numeric: true }).compare);
  return await Array.fromAsync(wanted, async (name) => {
    const recorded: Recorded = JSON.parse(await readFile(join(RECORDINGS, `${name}.json`), "utf8"));
    return { ...recorded, name };
  });
}

/** Returns the new `folder`. */
export async function unpackRecording(name: string, folder: string): Promise<string> {
  await mkdir(folder);
  execFileSync("tar", ["-xzf", join(RECORDINGS, `${name}.tar.gz`), "-C", folder]);
  return folder;
}

export function loginOf(passwords: Recorded["passwords"], who: string): Readonly<Record<string, string>> {
  return who === "anonymous" ? {} : { Authorization: `Basic ${btoa(`${who}:${passwords[who]}`)}` };
}

export async function answersOf(client: RegistryClient, paths: readonly string[], login = {}): Promise<Answers> {
  const answers: Record<string, string | number> = {};
  for (const path of paths) {
    const { status, body } = await client.get(path, { ...login, ...INSPECT });
    answers[path] = status === 200 ? digestOf(body) : status;
  }
  return answers;
}
