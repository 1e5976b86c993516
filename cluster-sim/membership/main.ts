/**
 * `make sim SCENARIO=membership`: prints the figures of the failure detector, one a line, as they come: name, value,
 * target, and whether it is reached. COUNT is how many deaths are watched in each cluster, HOURS how many
 * node-hours each spends under stress. With NODES only the false deaths are counted, in one cluster of that size: the
 * hours of runs with different seeds add up. Exit code 1 when a figure is missed, 2 when the arguments make no sense.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { type Figure, falseDeathsAmong, figures, isReached } from "./figures.ts";

/** The smallest cluster of which a tenth can be stressed. */
const NODES_MIN = 10;
const NAME_WIDTH = 62;
const COLUMN_WIDTH = 12;

function told(figure: Figure): string {
  const { name, value, unit, target, isFloor } = figure;
  const columns = [`${value.toFixed(1)} ${unit}`, `${isFloor ? ">=" : "<="} ${target}`];
  const right = columns.map((column) => column.padStart(COLUMN_WIDTH)).join("");
  return `${name.padEnd(NAME_WIDTH)}${right}  ${isReached(figure) ? "pass" : "MISSED"}`;
}

function main(): number {
  const { values } = parseArgs({
    options: {
      seed: { type: "string", default: "1" },
      count: { type: "string", default: "100" },
      nodes: { type: "string" },
      hours: { type: "string", default: "100" },
    },
  });
  const [seed, deaths, nodeHours] = [Number(values.seed), Number(values.count), Number(values.hours)];
  const nodes = Number(values.nodes ?? NODES_MIN);
  const areWhole = [seed, deaths, nodeHours, nodes].every(Number.isSafeInteger);
  if (!areWhole || Math.min(deaths, nodeHours) < 1 || nodes < NODES_MIN) {
    console.error(`usage: make sim SCENARIO=membership [SEED=n] [COUNT=n] [HOURS=n] [NODES=n, from ${NODES_MIN}]`);
    return 2;
  }
  let missed = 0;
  const options = { seed, deaths, nodeHours };
  for (const figure of values.nodes === undefined ? figures(options) : [falseDeathsAmong(nodes, options)]) {
    console.log(told(figure));
    if (!isReached(figure)) missed += 1;
  }
  return missed > 0 ? 1 : 0;
}

process.exitCode = main();
