/** Turns the traffic report into the page's chart series and table rows. */
import type { TrafficCountsJson, TrafficJson } from "../../../shared/api/traffic.ts";
import { spacedSize } from "../../../shared/format.ts";
import { type Orders, parseOrder } from "../repositories/orders.ts";
import { DAY_MS } from "../ui/format.ts";

export type Series = { readonly label: string; readonly values: number[] };
type DailySeries = { readonly dates: string[]; readonly pulls: Series[]; readonly bytes: Series[] };

export const COLUMNS = [
  { key: "pulls", label: "Pulls" },
  { key: "refusedPulls", label: "Refused" },
  { key: "servedBytes", label: "Served" },
  { key: "localBytes", label: "Served locally" },
  { key: "onDemandBytes", label: "Copied on demand" },
  { key: "inAdvanceBytes", label: "Copied in advance" },
] as const;

export const ORDERS: Orders = [
  { order: "-pulls", label: "Pulls, most first" },
  ...COLUMNS.slice(1).map(({ key, label }) => ({ order: `-${key}`, label: `${label}, most first` })),
  { order: "name", label: "Name, A to Z" },
];

export function formatCount(key: keyof TrafficCountsJson, value: number): string {
  return key.endsWith("Bytes") ? spacedSize(value) : value.toLocaleString("en");
}

/** The report omits days without traffic, which the charts must show as 0. */
export function seriesOf({ since, days }: Pick<TrafficJson, "since" | "days">, length: number): DailySeries {
  const dates = Array.from({ length }, (_, at) => new Date(Date.parse(since) + at * DAY_MS).toISOString().slice(0, 10));
  const sums = (rows: typeof days, key: keyof TrafficCountsJson): number[] =>
    dates.map((date) => rows.reduce((sum, row) => sum + (row.day === date ? row[key] : 0), 0));
  const regions = [...Map.groupBy(days, ({ region }) => region)].toSorted(([left], [right]) =>
    left.localeCompare(right),
  );
  return {
    dates,
    pulls: regions.map(([label, rows]) => ({ label, values: sums(rows, "pulls") })),
    bytes: COLUMNS.filter(({ key }) => key.endsWith("Bytes")).map(({ key, label }) => ({
      label,
      values: sums(days, key),
    })),
  };
}

/** `text` is a part of a repository's name, or a region. The rows arrive sorted by name. */
export function selectRows(rows: TrafficJson["rows"], text: string, sort: string): TrafficJson["rows"] {
  const wanted = text.trim().toLowerCase();
  const found = rows.filter(({ repository, region }) => repository.includes(wanted) || region === wanted);
  const key = COLUMNS.find((column) => `-${column.key}` === parseOrder(ORDERS, sort))?.key;
  return key === undefined ? found : found.toSorted((left, right) => right[key] - left[key]);
}
