/** What `status` and the console say about a member's late events. */

import type { MemberJson } from "../api/cluster.ts";
import { formatDuration } from "../format.ts";

/** Events that have waited for longer are reported as late. */
export const EVENTS_LATE_MS = 10_000;
/** The worker that records `image.resident`. */
export const RESIDENT_EVENTS_WORKER = "resident-events";

export type LateEventsText = { readonly what: string; readonly advice: string };

/** Leaves out webhooks whose endpoint fails, which have an alert of their own. */
export function describeLateEvents({ node, lateEvents = [], webhooks = [] }: MemberJson): readonly LateEventsText[] {
  return lateEvents.flatMap(({ worker, delayMs }) => {
    const late = `of ${node} are ${formatDuration(delayMs)} late`;
    const advice = `meridian status --verbose --node ${node} shows the worker ${worker}`;
    if (worker === RESIDENT_EVENTS_WORKER) return [{ what: `image.resident events ${late}`, advice }];
    const webhook = webhooks.find((_, index) => worker === `webhook-${index + 1}`);
    if (webhook === undefined) return [{ what: `events ${late}`, advice }];
    if (webhook.failures > 0) return [];
    const what = `events for webhook ${webhook.endpoint} ${late}`;
    return [{ what, advice: "the endpoint has to answer faster, or subscribe to fewer events" }];
  });
}
