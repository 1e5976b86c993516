/** Looks up an image's source repository, commit and other tags. All are best effort. */
import { buffer } from "node:stream/consumers";
import { TAGS_API } from "../../../../shared/api/tags.ts";
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../../shared/encoding/try-parse-json.ts";
import { MANIFEST_BYTES_MAX } from "../../../../shared/limits.ts";
import { isSupported } from "../../../../shared/oci/descriptor.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import type { Manifest } from "../../../../shared/oci/manifest.ts";
import { byDigest } from "../../../platform/registry-client/registry-client.ts";
import { manifestIn } from "../../images/transfer.ts";
import type { ImageWithApi } from "../../remote/find-server.ts";
import type { RegistryImage } from "../../remote/registry-image.ts";
import { EXIT, ignoreErrors, isUserError } from "../../terminal/cli-error.ts";

/** Sources: image-spec, annotations.md, "Pre-Defined Annotation Keys" and "Back-compatibility with Label Schema". */
const SOURCE_KEYS = {
  revision: ["org.opencontainers.image.revision", "org.label-schema.vcs-ref"],
  url: ["org.opencontainers.image.source", "org.label-schema.vcs-url"],
};
/** Short, because the config blob may be in an unreachable region, while all other data is local. */
const CONFIG_TIMEOUT_MS = 5_000;

export type ImageSource = { readonly revision: string | undefined; readonly url: string | undefined };

/** Returns `undefined` for other registries: only Meridian has an index from digests to tags. */
export async function tagsOfManifest(
  { client, image }: ImageWithApi,
  digest: Digest,
  signal: AbortSignal,
): Promise<readonly string[] | undefined> {
  const call = { params: { name: image.repo, digest }, attemptsMax: 1 };
  return (await ignoreErrors(Object.values(EXIT), client.request(TAGS_API.ofManifest, call, signal)))?.tags;
}

/** Looks at the manifest's annotations, then at the first image of an index, then at the labels of the config. */
export async function findSource(image: RegistryImage, manifest: Manifest, signal: AbortSignal): Promise<ImageSource> {
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(CONFIG_TIMEOUT_MS)]);
  let revision: string | undefined;
  let url: string | undefined;
  try {
    for await (const labels of labelSets(image, manifest, deadline)) {
      revision ??= firstLabel(labels, SOURCE_KEYS.revision);
      url ??= firstLabel(labels, SOURCE_KEYS.url);
      if (revision !== undefined && url !== undefined) break;
    }
  } catch (cause) {
    if (signal.aborted || !(deadline.aborted || isUserError(cause))) throw cause;
  }
  return { revision, url };
}

async function* labelSets(image: RegistryImage, manifest: Manifest, signal: AbortSignal): AsyncGenerator {
  const { client, repo } = image;
  yield manifest.annotations;
  const child = manifest.children.find(({ platform }) => platform?.os !== "unknown");
  if (child !== undefined) {
    yield* labelSets(image, manifestIn(await client.manifest(repo, byDigest(child.digest), signal)), signal);
  }
  if (manifest.kind !== "image" || !isSupported(manifest.config) || manifest.config.size > MANIFEST_BYTES_MAX) return;
  const config = tryParseJson(await buffer(client.blob(repo, manifest.config, signal)));
  if (isJsonObject(config) && isJsonObject(config["config"])) yield config["config"]["Labels"];
}

function firstLabel(labels: unknown, names: readonly string[]): string | undefined {
  const values = isJsonObject(labels) ? names.map((name) => labels[name]) : [];
  return values.find((value): value is string => typeof value === "string" && value !== "");
}
