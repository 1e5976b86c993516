/**
 * Finds the images in Kubernetes' objects, a Compose file, or the JSON of a container tool. Custom workloads have no
 * common schema, so every `image` counts at any depth, and so does a full name under any other key.
 */
import { isJsonArray, isJsonObject, type JsonObject } from "../../../../shared/encoding/json.ts";
import { isFullImageName } from "../../../../shared/oci/image-spelling.ts";
import type { Findings, NameParts } from "./findings.ts";

type Found = readonly [text: string, parts?: NameParts];
type Entry = { readonly key: string; readonly value: unknown; readonly parent: JsonObject; readonly status?: unknown };

/** The lists of containers in a pod's spec, each with the list in its status. */
const CONTAINER_LISTS: ReadonlyMap<string, string> = new Map([
  ["containers", "containerStatuses"],
  ["initContainers", "initContainerStatuses"],
  ["ephemeralContainers", "ephemeralContainerStatuses"],
]);

const RESOURCE_KEYS: ReadonlySet<string> = new Set(["metadata", "status"]);

/** `Repository` is of `docker images`, and the others beside `image` are of `inspect` and of operators. */
const IMAGE_KEY = /^(?:[iI]mage(?:s|Name)?|[rR]epo(?:Tags|Digests)|Repository)$/;

/** Variables and arguments, in Kubernetes, Compose and `inspect`. */
const MENTION_KEY = /^(?:env|environment|value|args|command|cmd|entrypoint)$/i;

export function findInJson(json: unknown, findings: Findings): void {
  const items = isJsonObject(json) && isJsonArray(json["items"]) ? json["items"] : json;
  for (const item of isJsonArray(items) ? items : [items]) {
    const { kind, spec, status } = objectOf(item);
    const { operatingSystem, architecture } = objectOf(objectOf(status)["nodeInfo"]);
    if (isText(operatingSystem) && isText(architecture)) {
      findings.platforms.add(`${operatingSystem}/${architecture}`);
      continue;
    }
    // A run of Argo or Tekton has its copy of the template in the status. That of a pod only repeats its containers.
    const isPod = (kind ?? "Pod") === "Pod" && "containers" in objectOf(spec);
    let hasImage = false;
    for (const root of isPod ? [item] : [item, objectOf(status)]) {
      for (const [text, parts] of imagesIn(root, findings)) {
        findings.add(text, parts);
        hasImage = true;
      }
    }
    if (isText(kind)) findings.kinds.set(kind, hasImage || findings.kinds.get(kind) === true);
  }
}

function* imagesIn(root: unknown, findings: Pick<Findings, "mention">): Generator<Found> {
  // Iterators, because an entry for each item of a long array would take more memory than the array.
  const pending: Iterator<Entry, void>[] = [itemsOf(typeof root === "string" ? "image" : "", [root])];
  for (let entries = pending.at(-1); entries !== undefined; entries = pending.at(-1)) {
    const next = entries.next();
    if (next.done === true) {
      pending.pop();
      continue;
    }
    const { key, value, parent, status } = next.value;
    if (isText(value)) {
      if (IMAGE_KEY.test(key)) yield [value, versionIn(parent)];
      else if (isFullImageName(value) && !value.includes("://")) yield [value];
      else if (MENTION_KEY.test(key)) findings.mention(value);
    } else if (isJsonArray(value)) {
      for (const item of CONTAINER_LISTS.has(key) ? value : []) {
        const { name, image, imageDigest } = objectOf(item);
        if (!isText(image)) continue;
        yield [image, { digest: runningDigest(status, key, name) ?? imageDigest }];
        for (const text of settingsOf(objectOf(item))) findings.mention(text);
      }
      pending.push(itemsOf(key, value));
    } else if (isJsonObject(value)) {
      // An image volume, or a name in parts, as Helm charts and operators have it.
      const name = /^images?$/.test(key) ? (value["reference"] ?? value["repository"] ?? value["name"]) : undefined;
      if (isText(name)) yield [name, { registry: value["registry"], ...versionIn(value) }];
      pending.push(fieldsOf(value, status));
    }
  }
}

/** Returns the values of a container's variables, and its arguments. */
function settingsOf({ env, args, command }: JsonObject): readonly string[] {
  const items = [env, args, command].flatMap((list) => (isJsonArray(list) ? list : []));
  return items.map((item) => objectOf(item)["value"] ?? item).filter(isText);
}

function* itemsOf(key: string, items: readonly unknown[]): Generator<Entry, void> {
  for (let at = items.length - 1; at >= 0; at -= 1) {
    // The variables and arguments of a pod's container may name images that it does not run, so they are only mentions.
    const {
      name: _name,
      image,
      imageDigest: _digest,
      env: _env,
      args: _args,
      command: _command,
      ...rest
    } = objectOf(items[at]);
    yield { key, value: CONTAINER_LISTS.has(key) && isText(image) ? rest : items[at], parent: {} };
  }
}

function* fieldsOf(parent: JsonObject, status: unknown): Generator<Entry, void> {
  for (const [key, value] of childrenOf(parent).toReversed()) {
    yield { key, value, parent, status: key === "spec" ? parent["status"] : status };
  }
}

function childrenOf(object: JsonObject): readonly (readonly [string, unknown])[] {
  const entries = Object.entries(object);
  // The rest of an inspected image has its parent's ID and its former names. `podman images` has the tags in `Names`.
  if ("RepoDigests" in object) return entries.filter(([key]) => IMAGE_KEY.test(key) || key === "Names");
  // The annotations of a Kubernetes object may repeat a spec that no longer applies. `findInJson` reads its status.
  const isResource = "spec" in object || "kind" in object;
  return entries.filter(([key, child]) => !isResource || "image" in objectOf(child) || !RESOURCE_KEYS.has(key));
}

function versionIn(object: JsonObject): NameParts {
  return { tag: object["tag"] ?? object["Tag"], digest: object["digest"] ?? object["Digest"] ?? object["ImageDigest"] };
}

/**
 * A runtime that has pulled the same content under several names reports any of them, so the repository is ignored.
 * An `imageID` without a repository is the digest of the image's config, which names no manifest.
 */
function runningDigest(status: unknown, list: string, container: unknown): string | undefined {
  const statuses = objectOf(status)[CONTAINER_LISTS.get(list) ?? ""];
  const { imageID } =
    (isJsonArray(statuses) ? statuses : []).map(objectOf).find(({ name }) => name === container) ?? {};
  return isText(imageID) ? imageID.split("@")[1] : undefined;
}

function objectOf(value: unknown): JsonObject {
  return isJsonObject(value) ? value : {};
}

function isText(value: unknown): value is string {
  return typeof value === "string" && value !== "";
}
