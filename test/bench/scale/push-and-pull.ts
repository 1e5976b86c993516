/** Compares pushes and pulls with those at a node that starts with one image in each of a hundred repositories. */
import { join } from "node:path";
import { digestOf } from "../../../shared/oci/digest.ts";
import { pause } from "../harness/contestants.ts";
import { Exchange, expectStatus, requestHead } from "../harness/exchange.ts";
import { fillWithImages, REPOSITORIES } from "../harness/fill-with-images.ts";
import { fiveBlobs, pushImages } from "../harness/push-images.ts";
import { spreadOf } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";
import { type Figure, MeasuredNode, secondsOf } from "./measured-node.ts";
import { type LargeRegistry, POLICY, repositoryOf } from "./stores.ts";

const IMAGES_PER_ROUND = 500;
const CLIENTS = 16;
/** The workers have read the pushes of a round after this time. */
const FEED_MS = 1_500;
const RATIO_MAX = 1.2;
/** A prime, so that its multiples visit the stored images in a scattered order, each once. */
const STRIDE = 7_919;

type Image = { readonly index: number; readonly repository: number };
type Round = { readonly push: number; readonly pull: number };

export async function* measurePushAndPull(registry: LargeRegistry): AsyncGenerator<Figure, void> {
  const { pool, node, filled } = registry;
  const data = join(pool.folder, "empty");
  await fillWithImages(data, REPOSITORIES, { blobsOf: fiveBlobs, policy: POLICY });
  const empty = await MeasuredNode.start(pool, "us-1", data);

  const ratios: Record<string, number[]> = {};
  const note = (name: string, ratio: number): void => void (ratios[name] ??= []).push(ratio);
  // Round 0 warms both processes up.
  for (let round = 0; round <= positive("ROUNDS", 5); round += 1) {
    const from = registry.takeIndexes(IMAGES_PER_ROUND);
    const emptyFirst = round % 2 === 0 ? await pushAndPull(empty, from) : undefined;
    const atLarge = await pushAndPull(node, from);
    const stored = Array.from({ length: IMAGES_PER_ROUND }, (_, at) => {
      const index = ((round * IMAGES_PER_ROUND + at) * STRIDE) % filled;
      return { index, repository: repositoryOf(index, filled) };
    });
    const storedSeconds = await secondsOf(pull(node, stored));
    const atEmpty = emptyFirst ?? (await pushAndPull(empty, from));
    if (round === 0) continue;
    note("push", atLarge.push / atEmpty.push);
    note("pull of new images", atLarge.pull / atEmpty.pull);
    note("pull of old images", storedSeconds / atEmpty.pull);
  }
  await pool.stop(empty.server.pid);

  for (const [name, values] of Object.entries(ratios)) {
    const { median, min, max } = spreadOf(values);
    yield { name: `${name}, times as long as in an empty registry`, value: median, target: RATIO_MAX };
    yield { name: `${name}, smallest ratio`, value: min };
    yield { name: `${name}, largest ratio`, value: max };
  }
}

/** Returns seconds. Waits for the background work of the pushes, which would slow down what follows. */
async function pushAndPull(node: MeasuredNode, from: number): Promise<Round> {
  const push = await secondsOf(pushImages(node.server.address, from, from + IMAGES_PER_ROUND));
  await pause(FEED_MS);
  const indexes = Array.from({ length: IMAGES_PER_ROUND }, (_, at) => from + at);
  const images = indexes.map((index) => ({ index, repository: index % REPOSITORIES }));
  return { push, pull: await secondsOf(pull(node, images)) };
}

async function pull(node: MeasuredNode, images: readonly Image[]): Promise<void> {
  const queue = images.values();
  const client = async (): Promise<void> => {
    const exchange = new Exchange(node.server.address);
    try {
      for (const { index, repository } of queue) {
        for (const path of [`manifests/v${index}`, ...fiveBlobs(index).map((blob) => `blobs/${digestOf(blob)}`)]) {
          expectStatus(await exchange.ask([requestHead("GET", `/v2/bench/app${repository}/${path}`)]), 200);
        }
      }
    } finally {
      exchange.close();
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
}
