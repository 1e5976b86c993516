/** Finds the images in Kubernetes objects. It looks for pod specs at any depth, so custom workloads count too. */
import type { InUseReportJson } from "../../../../shared/api/in-use.ts";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../../shared/encoding/json.ts";

export type ReportedImage = InUseReportJson["images"][number];

/** The lists of containers in a pod's spec, each with the list in its status. */
const CONTAINER_LISTS = [
  ["containers", "containerStatuses"],
  ["initContainers", "initContainerStatuses"],
  ["ephemeralContainers", "ephemeralContainerStatuses"],
] as const;

/** An `imageID` without a repository is the digest of the image's config, which names no manifest. */
const IMAGE_ID = /^[^@]+@(?<digest>\w+:[0-9a-f]+)$/;

export function* imagesIn(json: unknown): Generator<ReportedImage> {
  const pending: { readonly value: unknown; readonly status?: unknown }[] = [{ value: json }];
  for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
    const { value, status } = next;
    if (isJsonArray(value)) {
      for (const item of value) pending.push({ value: item });
    } else if (isJsonObject(value)) {
      yield* imagesOfPodSpec(value, isJsonObject(status) ? status : {});
      for (const [key, child] of Object.entries(value)) {
        // A status may repeat a spec that no longer applies.
        if (typeof child !== "object" || key === "metadata" || key === "status") continue;
        pending.push({ value: child, status: key === "spec" ? value["status"] : undefined });
      }
    }
  }
}

function* imagesOfPodSpec(spec: JsonObject, status: JsonObject): Generator<ReportedImage> {
  for (const [containers, statuses] of CONTAINER_LISTS) {
    for (const { name, image } of objectsIn(spec[containers])) {
      if (typeof image !== "string" || image === "") continue;
      const { imageID } = objectsIn(status[statuses]).find((one) => one["name"] === name) ?? {};
      const digest = typeof imageID === "string" ? runningDigest(image, imageID) : undefined;
      yield digest === undefined ? { reference: image } : { reference: image, digest };
    }
  }
  for (const { image } of objectsIn(spec["volumes"])) {
    if (isJsonObject(image) && typeof image["reference"] === "string") yield { reference: image["reference"] };
  }
}

/** A runtime that has pulled the same content under several names reports any of them, so the repository is ignored. */
function runningDigest(reference: string, imageId: string): string | undefined {
  return reference.includes("@") ? undefined : IMAGE_ID.exec(imageId)?.groups?.["digest"];
}

function objectsIn(value: unknown): readonly JsonObject[] {
  return isJsonArray(value) ? value.filter((item) => isJsonObject(item)) : [];
}
