import type { EventJson } from "../../../shared/api/events.ts";
import { compileGlob } from "../../../shared/glob/glob.ts";
import type { RegistryEvent } from "../../storage/events/event-rows.ts";

export function cloudEventOf({ id, type, timeMs, data }: RegistryEvent, cluster: string): EventJson {
  const { repository, tag, digest, peerRegion = data.region } = data;
  const reference = tag === undefined ? `@${digest}` : `:${tag}`;
  const subject = repository === undefined ? peerRegion : repository + reference;
  const time = new Date(timeMs).toISOString();
  return { specversion: "1.0", id, source: sourceOf(cluster), type, subject, time, data };
}

export function sourceOf(cluster: string): string {
  return `/meridian/${cluster}`;
}

export type EventFilter = (event: Pick<EventJson, "type" | "data">) => boolean;

/** Filters by event type and repository glob. With a glob, events about regions pass only if `types` lists them. */
export function eventFilter(types: readonly string[] | undefined, match: string | undefined): EventFilter {
  const glob = match === undefined ? undefined : compileGlob(match);
  return ({ type, data: { repository } }) => {
    if (types !== undefined && !types.includes(type)) return false;
    if (glob === undefined) return true;
    return repository === undefined ? types !== undefined : glob.matches(repository);
  };
}
