/**
 * Orders tags by age, because the target's `keepLast` retention uses push order. The OCI API has no push times, so
 * this uses the build date, or else the version number in the tag.
 */

import { buffer } from "node:stream/consumers";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { INDEX_DEPTH_MAX } from "../../../shared/limits.ts";
import { imageConfigOf } from "../../../shared/oci/image-config.ts";
import type { ImageReader } from "../images/image.ts";
import { manifestIn } from "../images/transfer.ts";

/** Earlier build dates are placeholders: reproducible builds use a fixed date such as 1970 or 1980. */
const BUILT_MS_MIN = Date.UTC(2010, 0);
const PRERELEASE = /(?<=\d)[-._]?(?:alpha|beta|rc|pre|preview|dev|snapshot)(?![a-z]).*/i;
const NUMERIC = new Intl.Collator("en", { numeric: true });

export type TagBuildTime = { readonly tag: string; readonly builtMs: number | undefined };

/** Sorts by version. Tags with a build date are then sorted by that date, while the others keep their positions. */
export function oldestFirst<Dated extends TagBuildTime>(tags: readonly Dated[]): readonly Dated[] {
  const byVersion = tags.toSorted((left, right) => compareVersions(left.tag, right.tag));
  const byDate = byVersion
    .filter(({ builtMs }) => builtMs !== undefined)
    .toSorted((left, right) => (left.builtMs ?? 0) - (right.builtMs ?? 0))
    .values();
  return byVersion.map((one) => (one.builtMs === undefined ? one : (byDate.next().value ?? one)));
}

/** Names without a number, such as `latest`, come last. */
function compareVersions(left: string, right: string): number {
  const orders = [
    Number(/\d/.test(right)) - Number(/\d/.test(left)),
    NUMERIC.compare(releaseOf(left), releaseOf(right)),
    Number(PRERELEASE.test(right)) - Number(PRERELEASE.test(left)),
  ];
  return orders.find((order) => order !== 0) ?? NUMERIC.compare(left, right);
}

function releaseOf(tag: string): string {
  return tag.replace(/^v(?=\d)/, "").replace(PRERELEASE, "");
}

/** Returns the later of the config's date and the annotation's, which may be inherited from a base image. */
export async function builtMsOf(image: ImageReader, signal: AbortSignal, depth = 0): Promise<number | undefined> {
  const manifest = manifestIn(image.root);
  const times = [Date.parse(manifest.annotations?.["org.opencontainers.image.created"] ?? "")];
  const child = manifest.children.find(({ platform }) => platform?.os !== "unknown");
  if (child !== undefined && depth < INDEX_DEPTH_MAX) {
    times.push((await builtMsOf({ ...image, root: await image.manifest(child, signal) }, signal, depth + 1)) ?? 0);
  } else {
    const config = imageConfigOf(manifest);
    const json = config && tryParseJson(await buffer(image.blob(config, signal)));
    if (isJsonObject(json) && typeof json["created"] === "string") times.push(Date.parse(json["created"]));
  }
  const plausible = times.filter((atMs) => atMs >= BUILT_MS_MIN);
  return plausible.length === 0 ? undefined : Math.max(...plausible);
}
