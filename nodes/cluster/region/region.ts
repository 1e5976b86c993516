import { ClaimTable } from "./claim-table.ts";
import { ClaimTags } from "./claim-tags.ts";
import { ConfirmedTags } from "./confirmed-tags.ts";
import { NeighbourAcks } from "./neighbour-acks.ts";
import { NeighbourCatchUp } from "./neighbour-catch-up.ts";
import { RegionChecks } from "./region-checks.ts";
import { ReservationTable } from "./reservation-table.ts";

type Deps = ConstructorParameters<typeof NeighbourCatchUp>[0] &
  Parameters<typeof ConfirmedTags.open>[0] &
  Omit<ConstructorParameters<typeof ClaimTags>[0], "claimTable"> &
  Pick<ConstructorParameters<typeof ReservationTable>[0], "watchClock">;

export type RegionParts = {
  readonly claimTable: ClaimTable;
  readonly claimTags: ClaimTags;
  readonly confirmedTags: ConfirmedTags;
  readonly neighbourAcks: NeighbourAcks;
  readonly neighbourCatchUp: NeighbourCatchUp;
  readonly regionChecks: RegionChecks;
  readonly reservationTable: ReservationTable;
};

/** Builds the parts by which the nodes behind a load balancer act as one registry. */
export async function openRegion(deps: Deps): Promise<RegionParts> {
  const claimTable = new ClaimTable(deps);
  const neighbourCatchUp = new NeighbourCatchUp(deps);
  const confirmedTags = await ConfirmedTags.open(deps);
  return {
    claimTable,
    claimTags: new ClaimTags({ ...deps, claimTable }),
    confirmedTags,
    neighbourAcks: new NeighbourAcks(deps),
    neighbourCatchUp,
    regionChecks: new RegionChecks(deps.clock),
    reservationTable: new ReservationTable({ ...deps, confirmedTags, neighbourCatchUp }),
  };
}
