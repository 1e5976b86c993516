import UPlot from "uplot";
import type { Series } from "./report.ts";

const HEIGHT = 200;
/** Each colour has a contrast of 3:1 in both themes. The dashes tell lines apart without colour, and where they overlap. */
const COLOURS = ["#6b78f0", "#14996e", "#c27c06", "#ea4c62", "#1c93c4", "#b262d9", "#7d8699"];
const DASHES = [[], [8, 4], [2, 3]];
const DASH_STYLES = ["solid", "dashed", "dotted"];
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

/** Draws a line chart that follows the element's width and the theme. Returns a function that removes it. */
export function drawChart(element: HTMLElement, { dates, series, unit, format }: Chart): () => void {
  const axis = { stroke: () => getComputedStyle(element).color, grid: GRID, ticks: GRID };
  const options: UPlot.Options = {
    width: element.clientWidth,
    height: HEIGHT,
    cursor: { y: false, drag: { x: false } },
    legend: { markers: { dash: (_, at) => DASH_STYLES[(at - 1) % DASHES.length] ?? "solid" } },
    scales: { x: { time: false }, y: { range: (_, _min, max) => [0, Math.max(1, max * 1.1)] } },
    axes: [
      {
        ...axis,
        size: 32,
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
          width: 2,
          stroke: COLOURS[at % COLOURS.length] ?? "",
          dash: DASHES[at % DASHES.length] ?? [],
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
