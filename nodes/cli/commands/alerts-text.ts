import { type Alert, alertSentence } from "../../../shared/status/alert.ts";
import { isAboutCopies } from "../../../shared/status/image-alerts.ts";
import { safeText } from "../terminal/table.ts";

type TruncatedList = { readonly count: number; readonly images: readonly string[] };

/** Returns a paragraph for each alert, which begins with `!` and names at most `listedMax` images. */
export function alertsText(alerts: Iterable<Alert>, listedMax = Number.POSITIVE_INFINITY): string {
  return Array.from(alerts, (alert) => {
    const { images = [], imageCount: count = images.length } = alert;
    const lines = images
      .slice(0, listedMax)
      .map(({ image, cause }) => (cause === undefined ? image : `${image}: ${cause}`));
    const hint = isAboutCopies(alert) ? "; meridian copies lists all" : "";
    const list = lines.length === 0 ? "" : imageLines({ count, images: lines }, hint);
    return `\n! ${safeText(alertSentence(alert))}\n${list}`;
  }).join("");
}

/** Returns an indented line per image, then "and N more" and the `hint` if the list is truncated. */
export function imageLines({ count, images }: TruncatedList, hint = ""): string {
  const rest = count > images.length ? [`and ${count - images.length} more${hint}`] : [];
  return [...images, ...rest].map((line) => `    ${safeText(line)}\n`).join("");
}
