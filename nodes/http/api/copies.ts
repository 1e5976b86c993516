import { COPIES_API, type CopiesJson } from "../../../shared/api/copies.ts";
import type { Caller } from "../../../shared/auth/caller.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Operations } from "../../wiring/operations.ts";
import type { Route } from "../request/call.ts";
import { defined } from "../response/json-fields.ts";
import { apiRoute } from "./api-route.ts";

const COUNT_WAIT_MS = 30_000;

export const COPIES_ROUTES: readonly Route[] = [
  apiRoute(COPIES_API.count, {
    access: "observe",
    summary: "How many images have too few copies, or none",
    handle: async (call, { operations }) => await copiesJson(operations, call, COUNT_WAIT_MS),
  }),
  apiRoute(COPIES_API.last, {
    access: "manage",
    summary: "The images that would lose their last copy with these nodes, and the pulls that other regions refuse",
    handle: async ({ query, signal }, { operations }) => {
      const members = (await operations.describeCluster(signal)).flatMap(({ node }) => node ?? []);
      const nodes = query.nodes.split(",").map((name) => {
        const node = members.find((member) => member === name);
        if (node !== undefined) return node;
        throw new RegistryError("NAME_UNKNOWN", { members }, { message: "no member has this name" });
      });
      const { count, images, unreachable } = await operations.copies.lastCopiesOn(
        nodes,
        signal,
        query.skipCached !== undefined,
      );
      // Pulls that the remaining regions would refuse if `nodes` were drained.
      const refusedPulls = await operations.refusedPulls.ifDrained(nodes, () => true);
      return {
        count,
        images: [...images],
        unreachable: [...unreachable],
        ...(refusedPulls.length > 0 ? { refusedPulls } : {}),
      };
    },
  }),
];

/** Returns the census. With `waitMs`, waits that long for a fresh one; otherwise a cached one may be returned. */
export async function copiesJson(
  { copies: { census }, placement: { map, upgradeState } }: Operations,
  { caller, signal }: { readonly caller: Caller; readonly signal: AbortSignal },
  waitMs?: number,
): Promise<CopiesJson> {
  const awaitingFirstPolicy = !map.isEnforced && upgradeState.current() === "upgraded";
  const result = await (waitMs === undefined ? census.overview(signal) : census.current(waitMs, signal));
  if (result === undefined) return { awaitingFirstPolicy, stale: true, images: [], paused: [], unreachable: [] };

  const { tally } = result;
  return {
    awaitingFirstPolicy,
    stale: result.isStale,
    countedAt: new Date(result.countedAtMs).toISOString(),
    underReplicated: tally.counts["under-replicated"],
    unavailable: tally.counts.unavailable,
    ...(tally.awaitingUpstream === 0 ? {} : { awaitingUpstream: tally.awaitingUpstream }),
    pendingBytes: tally.pendingBytes(),
    awaitingRemoval: tally.awaitingRemoval,
    images: tally.listed
      .filter(({ repo }) => caller.may("pull", repo))
      .map(({ image, state, regions, minRegions, defect }) => ({
        image,
        state,
        regions: [...regions],
        minRegions,
        ...defined({ defect }),
      })),
    paused: [...result.paused],
    unreachable: [...result.unreachable],
  };
}
