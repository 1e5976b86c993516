/** Draws for each cell how many times faster our node is than each of the others, on a logarithmic axis. */
import { isRival } from "./contestants.ts";
import type { WanResult } from "./results.ts";

export const WIDTH = 860;
const LABELS = 220;
const RIGHT = 110;
const TOP = 46;
const BAR = 11;
const GAP = 9;
const HEADROOM = 1.15;
/** Easy to tell apart on light and dark backgrounds, and with red-green colour blindness. */
const COLOURS = ["#3b7dd8", "#e08a1e", "#2a9d8f", "#a05fb5", "#8c959f", "#c9567a"] as const;

const STYLE = `
  text { font: 12px system-ui, sans-serif; fill: #24292f }
  .title { font-size: 15px; font-weight: 600 }
  .heading { font-weight: 600 }
  .soft, .tick { fill: #57606a }
  .grid { stroke: #d0d7de }
  .one { stroke: #57606a; stroke-width: 1.5 }
  .whisker { stroke: #24292f; stroke-width: 1 }
  .value { font-size: 10px }
  @media (prefers-color-scheme: dark) {
    text { fill: #e6edf3 } .soft, .tick { fill: #9198a1 } .grid { stroke: #30363d }
    .one { stroke: #9198a1 } .whisker { stroke: #e6edf3 }
  }`;

/** `subtitle` names the date and the machine. */
export function chartOf(results: readonly Pick<WanResult, "cell" | "against">[], subtitle: string): string {
  const rivals = results.flatMap(({ against }) => against.filter(isRival));
  const others = [...new Set(rivals.map(({ name }) => productOf(name)))];
  const ratios = rivals.map(({ ratio }) => ratio);
  const low = Math.min(0.5, ...ratios.map(({ min }) => min));
  const high = Math.max(2, ...ratios.map(({ max }) => max)) * HEADROOM;
  const x = (ratio: number): number =>
    LABELS + ((Math.log(ratio) - Math.log(low)) / (Math.log(high) - Math.log(low))) * (WIDTH - LABELS - RIGHT);

  const rows: string[] = [];
  let y = TOP;
  for (const { cell, against } of results) {
    const bars = against.filter(isRival);
    if (bars.length === 0) continue;
    rows.push(text({ x: LABELS - 10, y: y + (bars.length * BAR) / 2 + 4, anchor: "end" }, cell));
    for (const { name, ratio } of bars) {
      const colour = COLOURS[others.indexOf(productOf(name)) % COLOURS.length] ?? COLOURS[0];
      const [left, right] = [x(1), x(ratio.median)].toSorted((one, other) => one - other);
      rows.push(
        `<rect x="${at(left)}" y="${y}" width="${at((right ?? 0) - (left ?? 0))}" height="${BAR - 1}" fill="${colour}"/>`,
        `<path class="whisker" d="M${at(x(ratio.min))} ${y + 5}H${at(x(ratio.max))}"/>`,
        text(
          { x: Math.max(x(ratio.max), x(1)) + 4, y: y + 9, style: "value soft" },
          `${Number(ratio.median.toPrecision(ratio.median < 10 ? 2 : 3))}× ${name}`,
        ),
      );
      y += BAR;
    }
    y += GAP;
  }

  const ticks = [0.1, 0.25, 0.5, 1, 2, 4, 10, 25, 50, 100, 250, 1000].filter((tick) => tick >= low && tick <= high);
  const grid = ticks.flatMap((tick) => [
    `<path class="${tick === 1 ? "one" : "grid"}" d="M${at(x(tick))} ${TOP - 8}V${y}"/>`,
    text({ x: x(tick), y: y + 16, anchor: "middle", style: "tick" }, `${tick}×`),
  ]);
  return svgOf("How many times faster Meridian is", subtitle, y + 30, [...grid, ...rows]);
}

export function svgOf(title: string, subtitle: string, height: number, elements: readonly string[]): string {
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}" role="img" aria-label="${title}">`,
    `<style>${STYLE}\n</style>`,
    text({ x: 10, y: 20, style: "title" }, title),
    text({ x: WIDTH - 10, y: 20, anchor: "end", style: "soft" }, subtitle),
    ...elements,
    "</svg>",
    "",
  ].join("\n");
}

/** A registry has the same colour with accounts and without. */
function productOf(name: string): string {
  return name.replace(/-open$/, "");
}

type Place = { readonly x: number; readonly y: number; readonly anchor?: string; readonly style?: string };

export function text({ x, y, anchor = "start", style }: Place, words: string): string {
  const named = style === undefined ? "" : ` class="${style}"`;
  return `<text x="${at(x)}" y="${at(y)}" text-anchor="${anchor}"${named}>${escaped(words)}</text>`;
}

export function at(value = 0): string {
  return value.toFixed(1);
}

function escaped(words: string): string {
  return words.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}
