import UPlot from "uplot";
import type { Series } from "./report.ts";

const HEIGHT = 200;
/** Each colour has a contrast of 3:1 in both themes. Without colour, a day's bars are told apart by the legend's order. */
const COLOURS = ["#6b78f0", "#14996e", "#c27c06", "#ea4c62", "#1c93c4", "#b262d9", "#7d8699"];
/** The share of a day's width that its bars fill. */
const GROUP_WIDTH = 0.8;
const GRID = { stroke: "#8b94a733", width: 1 };
const TICK_STEPS = {
  count: Array.from({ length: 12 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat(),
  bytes: Array.from({ length: 53 }, (_, power) => 2 ** power),
};

export type Chart = {
  readonly dates: readonly string[];
  readonly series: readonly Series[];
  readonly unit: keyof typeof TICK_STEPS;
  readonly format: (value: number) => string;
};

/** Draws the bars of one of `count` series, which stand side by side within each day. */
function barsOf(position: number, count: number): UPlot.Series.PathBuilder {
  const width = GROUP_WIDTH / count;
  const offset = position * width - GROUP_WIDTH / 2;
  return (plot, series) => {
    const fill = new Path2D();
    const bottom = plot.valToPos(0, "y", true);
    for (const [day, value] of Array.from(plot.data[series] ?? []).entries()) {
      const left = plot.valToPos(day + offset, "x", true);
      const right = plot.valToPos(day + offset + width, "x", true);
      const top = plot.valToPos(value ?? 0, "y", true);
      fill.rect(left, top, right - left, bottom - top);
    }
    return { fill };
  };
}

/** Draws a bar chart that follows the element's width and the theme. Returns a function that removes it. */
export function drawChart(element: HTMLElement, { dates, series, unit, format }: Chart): () => void {
  const axis = { stroke: () => getComputedStyle(element).color, grid: GRID, ticks: GRID };
  const options: UPlot.Options = {
    width: element.clientWidth,
    height: HEIGHT,
    cursor: { y: false, points: { show: false }, drag: { x: false } },
    scales: {
      x: { time: false, range: () => [-0.5, dates.length - 0.5] },
      y: { range: (_, _min, max) => [0, Math.max(1, max * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 32,
        grid: { show: false },
        incrs: [1, 2, 7, 14, 30],
        values: (_, ticks) => ticks.map((at) => dates[at]?.slice(5) ?? ""),
      },
      { ...axis, size: 70, incrs: TICK_STEPS[unit], values: (_, ticks) => ticks.map(format) },
    ],
    // Without the pointer on a day, the legend shows the totals.
    series: [
      { label: "Day", value: (_, at) => dates[at] ?? "all" },
      ...series.map(
        ({ label, values }, at): UPlot.Series => ({
          label,
          width: 0,
          fill: COLOURS[at % COLOURS.length] ?? "",
          paths: barsOf(at, series.length),
          points: { show: false },
          value: (_, value: number | null) => format(value ?? values.reduce((sum, one) => sum + one, 0)),
        }),
      ),
    ],
  };
  const plot = new UPlot(options, [[...dates.keys()], ...series.map(({ values }) => values)], element);

  const redraw = (): void => plot.setSize({ width: element.clientWidth, height: HEIGHT });
  const [size, theme] = [new ResizeObserver(redraw), new MutationObserver(redraw)];
  const systemTheme = matchMedia("(prefers-color-scheme: dark)");
  size.observe(element);
  theme.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  systemTheme.addEventListener("change", redraw);
  return () => {
    size.disconnect();
    theme.disconnect();
    systemTheme.removeEventListener("change", redraw);
    plot.destroy();
  };
}
