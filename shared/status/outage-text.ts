import type { OutageJson } from "../api/replication.ts";

/** Says when a region that does not answer was last reached, and whether the image was pushed there, or after that. */
export function describeOutage(
  region: string,
  { seenFrom, since, lastReachedAt, pushedAt, pushedIn, pushed }: OutageJson,
  formatTime: (time: string) => string,
): string {
  const contact =
    lastReachedAt === undefined
      ? `${seenFrom} has not reached ${region} since ${formatTime(since)}, and remembers no contact from before its own start.`
      : `${seenFrom} last reached ${region} at ${formatTime(lastReachedAt)}.`;
  if (pushedAt === undefined) return contact;
  const push = `${contact} The image was pushed`;
  const time = formatTime(pushedAt);
  if (pushedIn === region) return `${push} in ${region} itself, at ${time}.`;
  if (pushed === "after") {
    return `${push} after that, at ${time}. If it was ${seenFrom} that was cut off, ${region} may still have it.`;
  }
  if (pushed === "before") return `${push} before that, at ${time}, so ${region} may have it.`;
  return `${push} at ${time}, which may be before or after the last contact.`;
}
