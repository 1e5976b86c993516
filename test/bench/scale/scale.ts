/**
 * What everyday events cost as a registry grows, at a tenth of IMAGES and at all of them. SIZES and PHASES choose a part,
 * and STORES keeps the filled stores for the next run.
 */
import { loadavg } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { ServerPool } from "../harness/contestants.ts";
import { atMost, figure, type Judgement } from "../harness/results.ts";
import { chosen, positive } from "../harness/variables.ts";
import type { Figure } from "./measured-node.ts";
import { PHASES } from "./phases.ts";
import { IMAGES_MIN, LargeRegistry, prepareStore } from "./stores.ts";

export async function measureScale(): Promise<readonly Judgement[]> {
  const sizes = chosenSizes();
  const phases = chosen("PHASES", PHASES);
  const table: Record<string, Record<string, number>> = {};
  const judgements: Judgement[] = [];
  for (const images of sizes) {
    for await (const { name, value, target } of measureAt(images, phases)) {
      console.log(`${images} images: ${name}: ${figure(value)} (load average ${loadavg()[0]?.toFixed(1)})`);
      table[name] = { ...table[name], [`${images} images`]: Number(figure(value)) };
      if (target !== undefined && images === Math.max(...sizes)) {
        judgements.push(atMost(`${images} images: ${name}`, value, target));
      }
    }
  }
  console.table(table);
  return judgements;
}

function chosenSizes(): readonly number[] {
  const images = positive("IMAGES", 1_000_000);
  const sizes = process.env["SIZES"]?.split(",").map(Number) ?? [Math.ceil(images / 10), images];
  if (sizes.every((size) => Number.isInteger(size) && size >= IMAGES_MIN)) return sizes;
  throw new Error(`the scale cell needs whole SIZES of at least ${IMAGES_MIN}, or IMAGES of ten times that`);
}

async function* measureAt(images: number, phases: typeof PHASES): AsyncGenerator<Figure, void> {
  await using pool = await ServerPool.open();
  const store = join(process.env["STORES"] ?? pool.folder, `scale-${images}`);
  yield* prepareStore(pool, store, images);
  const registry = await LargeRegistry.startOnCopy(pool, store, images);
  for (const { measure } of phases) yield* measure(registry);
}
