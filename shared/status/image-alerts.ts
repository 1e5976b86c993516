/** Alerts about the copies of images, and about tags that need a decision. */
import type { CopiesJson, ImageCopiesJson, UnderReplicatedJson } from "../api/copies.ts";
import type { ConflictsJson } from "../api/repositories.ts";
import { pluralize } from "../format.ts";
import { type Alert, critical, warning } from "./alert.ts";
import { hasDeleteSide, imageNameOf } from "./conflict-text.ts";
import { describeRepair } from "./progress-text.ts";

/** Whether `meridian copies` and the console's page of that name list all images of the alert. */
export function isAboutCopies({ kind }: Alert): boolean {
  return kind === "unavailable" || kind === "under-replicated";
}

/** Says what a list of images with too few copies leaves out. */
export function copyListCaveats(list: UnderReplicatedJson): readonly string[] {
  const { unreachable, stale, countedAt, omitted, isPartial } = list;
  const age = countedAt === undefined ? "" : ` This list is from ${countedAt}.`;
  return [
    ...(unreachable.length === 0 ? [] : [`Copies on ${unreachable.join(", ")} are not counted: no response.`]),
    ...(stale ? [`Copies are still being counted.${age}`] : []),
    ...(isPartial === true ? ["The list has only what this account may pull."] : []),
    ...(omitted === 0 ? [] : [`The list ends before the last ${pluralize(omitted, "image")}.`]),
  ];
}

export function* copyAlerts(copies: CopiesJson | undefined): Iterable<Alert> {
  if (copies === undefined) return;
  const { unavailable = 0, underReplicated = 0 } = copies;
  const listed = (state: ImageCopiesJson["state"], imageCount: number) => ({
    images: copies.images.flatMap((one) =>
      one.state === state ? { image: one.image, cause: describeCopies(one) } : [],
    ),
    imageCount,
  });
  if (unavailable > 0) {
    yield critical("unavailable", `${pluralize(unavailable, "image")} unavailable`, listed("unavailable", unavailable));
  }
  if (underReplicated > 0) {
    const summary = `${pluralize(underReplicated, "image")} with too few copies`;
    const wait = copies.repair === undefined ? {} : { cause: describeRepair(copies.repair) };
    yield warning("under-replicated", summary, { ...listed("under-replicated", underReplicated), ...wait });
  }
  for (const { node, reason } of copies.paused) {
    yield warning("copying-paused", `${node} has paused copying`, { node, cause: reason });
  }
  if (copies.awaitingFirstPolicy) {
    const summary =
      "this cluster was upgraded, and copies nothing to other regions until the first meridian policy apply";
    yield warning("no-policy", summary, { advice: "meridian policy plan shows what would move" });
  }
  if (copies.stale) yield warning("copies-uncounted", "copies are still being counted");
}

export function describeCopies({ state, regions, minRegions, defect }: ImageCopiesJson): string {
  if (state === "unavailable") return defect ?? "no copy on any reachable node";
  const where = `in ${regions.length === 0 ? "no allowed region" : regions.join(", ")}`;
  if (state === "replicated") return `${where}, as many as the policy asks for`;
  if (regions.length < minRegions) return `too few copies, ${where} (${regions.length} of ${minRegions} regions)`;
  return `too few copies, ${where} but not on all the nodes that the policy asks for`;
}

export function* conflictAlerts(page: ConflictsJson | undefined): Iterable<Alert> {
  if (page === undefined) {
    yield warning("conflicts-unknown", "tag conflicts could not be listed", { advice: "try meridian conflicts" });
    return;
  }
  const { conflicts, overruledDeletes = [], next } = page;
  const imagesOf = (tags: readonly { readonly name: string; readonly tag: string }[]) =>
    Array.from(new Set(tags.map(imageNameOf)), (image) => ({ image }));
  // The API lists overridden deletes after the last conflict.
  const prefix = next === undefined ? "" : "more than ";
  if (conflicts.length > 0) {
    const summary = `${overruledDeletes.length === 0 ? prefix : ""}${pluralize(conflicts.length, "tag conflict")}`;
    const advice = [
      "meridian conflicts lists the digests; choose one with meridian rollback IMAGE:TAG --to DIGEST, as an administrator if the tag is immutable",
      ...(conflicts.some(hasDeleteSide) ? ["or keep a delete with meridian rm IMAGE:TAG"] : []),
    ].join(", ");
    yield warning("tag-conflicts", summary, { advice, images: imagesOf(conflicts) });
  }
  if (overruledDeletes.length === 0) return;
  yield warning("overruled-deletes", `${prefix}${pluralize(overruledDeletes.length, "overruled delete")}`, {
    cause: "these images were tagged or pushed while another node deleted them or a part of them, and stay",
    advice: "push each again, or delete it",
    images: imagesOf(overruledDeletes),
  });
}
