/** The charts of a drill's report. They share one time axis, on which numbered lines mark the faults. */
import { element, text, titled } from "../../report/svg.ts";
import type { RequestRecord } from "../request-log.ts";
import { hadNoPath, isSuccess, statsOf } from "./measures.ts";
import { type ClientResult, type DrillResult, durationText, successText } from "./result.ts";

const WIDTH = 960;
const LEFT = 84;
const RIGHT = WIDTH - 16;
const TOP = 26;
const ROW_HEIGHT = 20;
const PLOT_HEIGHT = 100;
const BUCKETS_MAX = 90;
const COLOURS = ["#2f6fde", "#d9822b", "#9757d7", "#149eb0", "#d6489a", "#7d8f1e", "#96684a", "#64748b", "#b89b00"];

type Point = { readonly atMs: number; readonly valueMs: number; readonly region: string; readonly isHollow?: boolean };

export class Charts {
  readonly #result: DrillResult;
  readonly #bucketMs: number;
  readonly #endMs: number;

  constructor(result: DrillResult) {
    this.#result = result;
    const events = [...result.requests, ...result.clients.flatMap(({ requests }) => requests), ...result.faults];
    const lastMs = events.reduce((latest, { startMs }) => Math.max(latest, startMs), 1);
    this.#bucketMs = 1000 * Math.ceil(lastMs / 1000 / BUCKETS_MAX);
    this.#endMs = this.#bucketMs * (Math.floor(lastMs / this.#bucketMs) + 1);
  }

  colourOf(region: string): string {
    return COLOURS[this.#result.regions.findIndex((one) => one.region === region)] ?? "gray";
  }

  /** A row for each region and kind of request; red is the share of a cell that failed, and yellow had no path. */
  successRate(): string {
    const { regions, requests } = this.#result;
    const groups = regions.map(({ region }) => ({ region, requests: requests.filter((one) => one.region === region) }));
    return this.#successRows("Success rate per region", groups);
  }

  /** Like `successRate`, for each region's clients. */
  clientSuccessRate(): string {
    const groups = this.#result.clients.map(({ from, requests }) => ({ region: from, requests }));
    return this.#successRows("Success rate of clients", groups);
  }

  latency(): string {
    return this.#scatter("Latency per region", latenciesOf(this.#result.requests));
  }

  /** A dot has the colour of the region that answered, so the chart shows the clients move. */
  clientLatency({ from, requests }: ClientResult): string {
    return this.#scatter(`Latency of clients in ${from}`, latenciesOf(requests));
  }

  lag(): string {
    const samples = this.#result.lag.filter(({ atMs }) => atMs <= this.#endMs);
    return this.#scatter(
      "Replication lag per region",
      samples.map(({ atMs, lagMs, region }) => ({ atMs, valueMs: lagMs, region })),
    );
  }

  #successRows(
    name: string,
    groups: readonly { readonly region: string; readonly requests: readonly RequestRecord[] }[],
  ): string {
    const rows = groups.flatMap(({ region, requests }) =>
      ["push", "pull"].map((kind) => ({ region, kind, requests: requests.filter((one) => one.kind === kind) })),
    );
    const marks = rows.flatMap(({ region, kind, requests }, row) => {
      const [y, height, width] = [TOP + row * ROW_HEIGHT, ROW_HEIGHT - 4, this.#x(this.#bucketMs) - LEFT - 2];
      // A pull of a tag that retention had deleted is neither a success nor the effect of a fault.
      const shown = requests.filter(({ cause }) => cause !== "retention");
      const cells = [...Map.groupBy(shown, ({ startMs }) => Math.floor(startMs / this.#bucketMs))].map(
        ([bucket, some]) => {
          const stats = statsOf(some);
          const box = { x: this.#x(bucket * this.#bucketMs) + 1, y, width, height, rx: 2 };
          const noPath = some.filter(hadNoPath).length;
          const total = stats.total + noPath;
          if (total === 0) return titled("rect", { ...box, class: "cut" }, "in progress when the node went down");
          const title = `${successText({ ...stats, total, failed: stats.failed + noPath })} of ${total}`;
          const bar = (count: number, style: string): string =>
            count === 0 ? "" : titled("rect", { ...box, height: (height * count) / total, class: style }, title);
          // Each bar covers the top of the one before.
          return bar(total, "good") + bar(stats.failed + noPath, "cut") + bar(stats.failed, "bad");
        },
      );
      const track = element("rect", { x: LEFT, y, width: RIGHT - LEFT, height, rx: 2, class: "idle" });
      return [label(y + height / 2, `${region} ${kind}`), track].concat(cells);
    });
    return this.#frame(name, rows.length * ROW_HEIGHT, marks);
  }

  #scatter(title: string, points: readonly Point[]): string {
    const topMs = 2 * roundUp(points.reduce((highest, { valueMs }) => Math.max(highest, valueMs), 100) / 2);
    const yOf = (valueMs: number): number => TOP + PLOT_HEIGHT * (1 - valueMs / topMs);
    const grid = [0, topMs / 2, topMs].flatMap((valueMs) => [
      element("path", { d: `M${LEFT} ${yOf(valueMs)}H${RIGHT}`, class: "grid" }),
      label(yOf(valueMs), durationText(valueMs)),
    ]);
    const dots = points.map(({ atMs, valueMs, region, isHollow }) => {
      const stroke = this.colourOf(region);
      const dot = {
        cx: this.#x(atMs),
        cy: yOf(valueMs),
        r: 2.6,
        stroke,
        fill: isHollow === true ? "transparent" : stroke,
      };
      return titled("circle", dot, `${region}: ${durationText(valueMs)}`);
    });
    return this.#frame(title, PLOT_HEIGHT, [...grid, ...dots]);
  }

  #frame(title: string, height: number, marks: readonly string[]): string {
    const stepMs = roundUp(this.#endMs / 10);
    const ticks = Array.from({ length: Math.floor(this.#endMs / stepMs) + 1 }, (_, index) =>
      text(
        { x: this.#x(index * stepMs), y: TOP + height + 17, "text-anchor": "middle" },
        `${(index * stepMs) / 1000}s`,
      ),
    );
    const faults = this.#result.faults.flatMap(({ startMs, command }, index) => {
      const x = this.#x(startMs);
      return [
        element("line", { x1: x, x2: x, y1: 18, y2: TOP + height, class: "fault" }),
        titled("circle", { cx: x, cy: 10, r: 9, class: "pin" }, command),
        text({ x, y: 14, "text-anchor": "middle", class: "number" }, String(index + 1)),
      ];
    });
    const svg = { viewBox: `0 0 ${WIDTH} ${TOP + height + 22}`, role: "img", "aria-label": title };
    return element("svg", svg, [...marks, ...ticks, ...faults].join(""));
  }

  #x(atMs: number): number {
    return LEFT + ((RIGHT - LEFT) * atMs) / this.#endMs;
  }
}

function latenciesOf(requests: readonly RequestRecord[]): readonly Point[] {
  return requests.filter(isSuccess).map(({ startMs, endMs, region, kind }) => ({
    atMs: startMs,
    valueMs: endMs - startMs,
    region,
    isHollow: kind === "pull",
  }));
}

function label(y: number, content: string): string {
  return text({ x: LEFT - 10, y: y + 4, "text-anchor": "end" }, content);
}

/** Returns the next of 1, 2, 5, 10, 20, 50 and so on. */
function roundUp(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((factor) => factor * power >= value) ?? 10);
}
