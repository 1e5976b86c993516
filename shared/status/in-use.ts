import type { BlockedImageJson } from "../api/blocked-images.ts";
import type { ClusterJson } from "../api/cluster.ts";
import { pluralize } from "../format.ts";
import { type Alert, critical, warning } from "./alert.ts";
import { describeBlock } from "./in-use-text.ts";

const ALERT_IMAGES_MAX = 10;

export function inUseAlerts({ inUseProblems = [] }: Pick<ClusterJson, "inUseProblems">): readonly Alert[] {
  return inUseProblems.flatMap(({ list, isSilent, missing, images, denied = 0, blocked = [] }) => {
    const silent = warning("in-use-silent", `the list ${list} of images in use is no longer reported`, {
      cause: "retention spares its images, and every image that was pulled since its last report",
      advice: `check its reporter, or remove it with meridian in-use rm ${list}`,
    });
    const absent = warning("in-use-missing", `the registry lacks ${pluralize(missing, "image")} of the list ${list}`, {
      advice: `meridian in-use ${list} shows how to restore each`,
      images,
      imageCount: missing,
    });
    const unprotected = warning(
      "in-use-denied",
      `the list ${list} lacks ${pluralize(denied, "image")} that its account may not pull`,
      {
        cause: "retention does not spare them",
        advice: "grant the account pull on every repository that its platform uses",
      },
    );
    return [
      ...blockAlerts(list, blocked),
      ...(missing > 0 ? [absent] : []),
      ...(denied > 0 ? [unprotected] : []),
      ...(isSilent ? [silent] : []),
    ];
  });
}

function* blockAlerts(list: string, all: readonly BlockedImageJson[]): Iterable<Alert> {
  const { refused, inGrace } = Object.groupBy(all, ({ graceEndsAt }) =>
    graceEndsAt === undefined ? "refused" : "inGrace",
  );
  const detailsOf = (images: readonly BlockedImageJson[]) => ({
    advice: `replace them, or change the policy; meridian in-use ${list} lists all`,
    images: images.slice(0, ALERT_IMAGES_MAX).map((one) => ({ image: one.image, cause: describeBlock(one) })),
    imageCount: images.length,
  });
  if (refused !== undefined) {
    const summary = `the security policy refuses ${pluralize(refused.length, "image")} in use by ${list}`;
    yield critical("in-use-blocked", summary, { cause: "new pods cannot pull them", ...detailsOf(refused) });
  }
  if (inGrace !== undefined) {
    const summary = `the security policy will refuse ${pluralize(inGrace.length, "image")} in use by ${list}`;
    yield warning("in-use-grace", summary, detailsOf(inGrace));
  }
}
