/** The chart of the pulls between regions. Each cell saves its own panel, so that the cells can run one at a time. */
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { at, svgOf, text, WIDTH } from "../harness/chart.ts";
import type { WanResult } from "../harness/results.ts";
import { PULLS, WAYS } from "./first-pull.ts";

const LABELS = 260;
const RIGHT = 70;
const TOP = 54;
const ROW = 18;
const BARS = [
  { name: WAYS.first, colour: "#3b7dd8" },
  { name: WAYS.second, colour: "#3b7dd8" },
  { name: WAYS.straight, colour: "#8c959f" },
  { name: WAYS.cache, colour: "#e08a1e" },
];
const PANEL = (BARS.length + 2) * ROW;

export async function savePanel(folder: string, { cell, about, rounds, figures }: WanResult): Promise<void> {
  const longest = Math.max(...figures.map(({ value }) => value.max));
  const x = (seconds: number): number => LABELS + (seconds / longest) * (WIDTH - LABELS - RIGHT);
  const bars = figures.flatMap(({ name, value: { median, min, max } }, index) => {
    const y = 9 + index * ROW;
    const colour = BARS.find((bar) => bar.name === name)?.colour;
    return [
      text({ x: LABELS - 10, y: y + 11, anchor: "end", style: "soft" }, name.replace(/, s$/, "")),
      `<rect x="${LABELS}" y="${y}" width="${at(x(median) - LABELS)}" height="14" fill="${colour}"/>`,
      `<path class="whisker" d="M${at(x(min))} ${y + 7}H${at(x(max))}"/>`,
      text({ x: x(max) + 6, y: y + 11 }, `${median.toFixed(median < 1 ? 2 : 1)} s`),
    ];
  });
  const run = `${new Date().toISOString().slice(0, 10)}, ${availableParallelism()} cores, rounds: ${rounds}`;
  const heading = [
    `<path class="grid" d="M10 -17H${WIDTH - 10}"/>`,
    text({ x: 10, y: 0, style: "heading" }, about),
    text({ x: WIDTH - 10, y: 0, anchor: "end", style: "value soft" }, run),
  ];
  await writeFile(panelFile(folder, cell), [...heading, ...bars].join("\n"));
}

export function cellsWithoutPanel(folder: string): readonly string[] {
  return PULLS.map(({ cell }) => cell).filter((cell) => !existsSync(panelFile(folder, cell)));
}

export async function pullChartOf(folder: string): Promise<string> {
  const panels = await Array.fromAsync(PULLS, async ({ cell }, index) => {
    const panel = await readFile(panelFile(folder, cell), "utf8");
    return `<g transform="translate(0 ${TOP + index * PANEL})">\n${panel}\n</g>`;
  });
  const subtitle = "median and range; each panel has its own scale";
  return svgOf("Seconds to pull an image from another region", subtitle, TOP + panels.length * PANEL - ROW, panels);
}

function panelFile(folder: string, cell: string): string {
  return join(folder, `${cell}.panel`);
}
