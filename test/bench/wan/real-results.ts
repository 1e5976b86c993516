/** Sums up the pulls of `real-pulls.ts`: a row for each client and image, and each client's extremes. */
import { invariant } from "../../../shared/invariant.ts";
import { atLeast, figure, medianOf, type Spread, spreadOf, textOf, type WanResult } from "../harness/results.ts";

const CELL = "wan-real";
const COLUMNS = ["client", "image", "layers", "MB", "far node, s", "near node, s", "times as fast"];
/** No image should be slower at the near node. */
const AIM = 1;

/** The two pulls of one image in one round. `layers` and `bytes` count what the client lacked. */
export type RealSample = {
  readonly client: string;
  readonly image: string;
  readonly layers: number;
  readonly bytes: number;
  readonly farMs: number;
  readonly nearMs: number;
};

/** The times are medians. */
type Row = RealSample & { readonly ratio: Spread };

export function resultOfRealPulls(samples: readonly RealSample[], about: string, rounds: number): WanResult {
  const clients = [...Map.groupBy(samples, ({ client }) => client)].map(([client, ofClient]) => {
    const rows = [...Map.groupBy(ofClient, ({ image }) => image).values()].map(rowOf);
    const sorted = rows.toSorted((left, right) => left.ratio.median - right.ratio.median);
    const [smallest, largest] = [sorted[0], sorted.at(-1)];
    invariant(smallest !== undefined && largest !== undefined, "a client with samples has a row");
    return { client, rows, smallest, largest };
  });
  return {
    cell: CELL,
    about,
    rounds,
    table: [COLUMNS, ...clients.flatMap(({ rows }) => rows.map(textsOf))],
    figures: clients.flatMap(({ client, smallest, largest }) => [
      { name: `smallest median of ${client}: ${smallest.image}`, value: smallest.ratio },
      { name: `largest median of ${client}: ${largest.image}`, value: largest.ratio },
    ]),
    against: [],
    judgements: clients.map(({ client, smallest }) =>
      atLeast(`${CELL}, ${client}, smallest median to the straight pull`, smallest.ratio, AIM),
    ),
  };
}

function rowOf(samples: readonly RealSample[]): Row {
  const [first] = samples;
  invariant(first !== undefined, "a group has a sample");
  return {
    ...first,
    farMs: medianOf(samples.map(({ farMs }) => farMs)),
    nearMs: medianOf(samples.map(({ nearMs }) => nearMs)),
    ratio: spreadOf(samples.map(({ farMs, nearMs }) => farMs / nearMs)),
  };
}

function textsOf({ client, image, layers, bytes, farMs, nearMs, ratio }: Row): readonly string[] {
  return [
    client,
    image,
    String(layers),
    figure(bytes / 1e6),
    figure(farMs / 1000),
    figure(nearMs / 1000),
    textOf(ratio),
  ];
}
