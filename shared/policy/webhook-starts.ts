/**
 * When each webhook was added. A node that was cut off may get only the latest version of the policy, so every version
 * carries these times on. The list stays, if need be empty, from the first version with a `webhooks` section onwards.
 */
import { type Static, Type } from "typebox";

export const WEBHOOK_START = Type.Object({
  name: Type.String(),
  atMs: Type.Integer({ minimum: 0 }),
  /** Set if it came with the first section, and so continues a webhook of the nodes' configuration with its URL. */
  isFirst: Type.Optional(Type.Boolean()),
});
export type WebhookStart = Static<typeof WEBHOOK_START>;

type Versions = readonly { readonly webhookStarts?: readonly WebhookStart[] }[];

/** Joins concurrent versions, of which the earliest start wins. Returns `undefined` if none has ever had the section. */
export function webhookStartsOf(versions: Versions): ReadonlyMap<string, WebhookStart> | undefined {
  if (versions.every(({ webhookStarts }) => webhookStarts === undefined)) return undefined;
  const starts = versions.flatMap(({ webhookStarts = [] }) => webhookStarts);
  return new Map(starts.toSorted((left, right) => right.atMs - left.atMs).map((start) => [start.name, start]));
}

/** Returns the list of a version that replaces `versions`. */
export function nextWebhookStarts(
  versions: Versions,
  webhooks: readonly { readonly name: string }[] | undefined,
  atMs: number,
): WebhookStart[] | undefined {
  const known = webhookStartsOf(versions);
  if (known === undefined) return webhooks?.map(({ name }) => ({ name, atMs, isFirst: true }));
  return (webhooks ?? []).map(({ name }) => known.get(name) ?? { name, atMs });
}
