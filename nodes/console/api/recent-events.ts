import type { EventData, EventJson } from "../../../shared/api/events.ts";

const IMAGE_EVENTS_MAX = 6;
/** The start of a region's outage, and its end. */
const EVENTS_PER_REGION_MAX = 2;

/**
 * Labels for the event types that are shown. Other types occur several times per push, and would hide these. A tag also
 * moves by a rollback, and by a push that then fails its write concern, so its event does not say "pushed".
 */
export const EVENT_LABELS: Readonly<Record<string, (data: EventData) => string>> = {
  "tag.moved": ({ digest, region }) => `${digest === undefined ? "deleted" : "tagged"} in ${region}`,
  "tag.conflict": () => "has a conflict",
  "image.blocked": ({ deadline }) => (deadline === undefined ? "is blocked" : "is in its grace period"),
  "image.deleted": ({ region }) => `deleted in ${region}`,
  "region.unreachable": () => "became unreachable",
  "region.reachable": () => "is reachable again",
};

/** Adds an event to those that are shown, newest first. Each region has places of its own, which no push can take. */
export function withEvent(recent: readonly EventJson[], event: EventJson): readonly EventJson[] {
  if (!(event.type in EVENT_LABELS) || recent.some(({ id }) => id === event.id)) return recent;
  const { peerRegion } = event.data;
  const places = peerRegion === undefined ? IMAGE_EVENTS_MAX : EVENTS_PER_REGION_MAX;
  const displaced = recent.filter(({ data }) => data.peerRegion === peerRegion)[places - 1];
  return [event, ...recent.filter((one) => one !== displaced)];
}
