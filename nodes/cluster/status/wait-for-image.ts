import type { Region } from "../../../shared/cluster/identity.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Placement } from "../placement/placement.ts";
import { pause } from "../runtime/deadline.ts";
import type { PlacedRegion, PlacedReplication } from "./image-placement.ts";
import { hasReached, type WaitedLevel } from "./image-replication.ts";

const POLL_PERIOD_MS = 250;

export type WaitRequest = {
  readonly repo: RepositoryName;
  readonly reference: Reference;
  /** "all" leaves out the regions where the policy says `never`. */
  readonly regions: readonly Region[] | "all";
  readonly level: WaitedLevel;
  readonly timeoutMs: number;
};

export type WaitOutcome = PlacedReplication & { readonly isReached: boolean };

export type WaitDeps = Pick<Ports, "clock" | "timers"> & {
  readonly poll: () => Promise<PlacedReplication>;
  readonly placement: Pick<Placement, "fill">;
};

/**
 * Resolves when the regions have reached the level, or at the deadline with how far they have come. To wait for
 * `resident` makes them fetch what they lack.
 * @throws {RegistryError} `DENIED` when the policy keeps a region from ever reaching the level.
 */
export async function waitForImage(
  { poll, placement, clock, timers }: WaitDeps,
  request: WaitRequest,
  signal: AbortSignal,
): Promise<WaitOutcome> {
  const { repo, level } = request;
  const endMs = clock.monotonicMs() + request.timeoutMs;
  const filling = new Set<Region>();
  const finished = new AbortController();
  try {
    while (true) {
      const state = await poll();
      const regions = awaitedIn(state, request);
      const isReached = hasReached({ ...state, regions }, request.regions, level);
      const leftMs = endMs - clock.monotonicMs();
      if (isReached || leftMs <= 0 || signal.aborted) return { ...state, isReached };

      for (const { region, partsMissing } of level === "resident" ? regions : []) {
        if (state.digest === undefined || partsMissing === 0 || filling.has(region)) continue;
        filling.add(region);
        placement.fill(region, { repo, digest: state.digest }, finished.signal).then(
          () => filling.delete(region),
          (cause: unknown) => finished.abort(cause),
        );
      }
      await pause(timers, Math.min(POLL_PERIOD_MS, leftMs), signal);
      finished.signal.throwIfAborted();
    }
  } finally {
    finished.abort();
  }
}

function awaitedIn(state: PlacedReplication, { repo, regions, level }: WaitRequest): readonly PlacedRegion[] {
  const allowed = state.regions.filter(({ mode }) => mode !== "never");
  if (regions === "all" && allowed.length > 0) return allowed;

  const named = state.regions.filter(({ region }) => regions === "all" || regions.includes(region));
  const barred = named.find(({ mode }) => mode === "never");
  if (barred === undefined || level === "known") return named;
  const detail = { repository: repo, region: barred.region, regions: allowed.map(({ region }) => region) };
  const message = `the replication policy does not allow ${repo} in region ${barred.region}, so it will never be ${level} there`;
  throw new RegistryError("DENIED", detail, { message });
}
