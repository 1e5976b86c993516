/**
 * A real client pulls images with real layer sizes, over TLS and as a robot: from the far node, and at the near node,
 * which does not have them yet.
 *
 * The near node must not gain from connections that the last pull left open, so its pull waits until they have closed.
 * The push and the pull from the far node do not use them, and run during that wait.
 */
import { mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { basicAuthorization } from "../../../nodes/platform/registry-client/http/message.ts";
import { POOL_IDLE_MS, POOL_WARM_MS } from "../../../shared/limits.ts";
import { eventually } from "../../support/eventually.ts";
import { requestWith } from "../../support/fixtures/certificates.ts";
import { addRobot, type Robot } from "../harness/admin.ts";
import { pause } from "../harness/contestants.ts";
import { figure, type WanResult } from "../harness/results.ts";
import { chosen } from "../harness/variables.ts";
import { bytesOf } from "./images.ts";
import { describeLink, longLink } from "./link.ts";
import { prepareClients, type RealClient } from "./real-clients.ts";
import { type ImageSizes, pushRelease, REAL_IMAGES, type Release, releasesOf } from "./real-images.ts";
import { type RealSample, resultOfRealPulls } from "./real-results.ts";
import { roundCount, timed } from "./rounds.ts";
import { inTwoRegions, type TwoRegions } from "./two-regions.ts";

const IDLE_MS = POOL_IDLE_MS + 1_000 + (process.env["COLD"] === "1" ? POOL_WARM_MS : 0);
/** Before each pull, the nodes get this long to finish the work of the step before. */
const REST_MS = 500;
/** Large enough for the pool to grow, as it has on a node in use. */
const WARM_UP: ImageSizes = { name: "warm-up", hasIndex: true, configBytes: 600, layerBytes: [48_000_000] };

export async function measureRealPulls(): Promise<WanResult> {
  const [images, rounds] = [chosen("REAL_IMAGES", REAL_IMAGES), roundCount()];
  const clients = await prepareClients();
  return await inTwoRegions({ far: "ap", shape: longLink(150, 0), isSecure: true }, async (regions) => {
    const pulls = await PullPairs.create(regions);
    for (const client of clients.slice(0, 1)) await pulls.measure(client, WARM_UP, "near");

    const samples: RealSample[] = [];
    for (let round = 0; round < rounds; round += 1) {
      for (const sizes of images) {
        for (const client of clients) {
          const measured = await pulls.measure(client, sizes, round % 2 === 0 ? "far" : "near");
          for (const sample of measured) process.stdout.write(`round ${round + 1} of ${rounds}: ${lineOf(sample)}\n`);
          samples.push(...measured);
        }
      }
    }
    return resultOfRealPulls(samples, `first pulls with TLS and a login, ${describeLink(regions.link)}`, rounds);
  });
}

function lineOf({ client, image, farMs, nearMs }: RealSample): string {
  return `${client}, ${image}: far node ${figure(farMs / 1000)} s, near node ${figure(nearMs / 1000)} s`;
}

type Way = "far" | "near";

type Access = {
  readonly robot: Robot;
  readonly caFile: string;
  /** Where the client reaches each node. */
  readonly registries: Readonly<Record<Way, string>>;
};

/** `stores` has a store for each way. */
type Job = { readonly client: RealClient; readonly release: Release; readonly stores: string };

class PullPairs {
  readonly #regions: TwoRegions;
  readonly #access: Access;
  #repositories = 0;
  #idleSinceMs = Number.NEGATIVE_INFINITY;

  private constructor(regions: TwoRegions, access: Access) {
    this.#regions = regions;
    this.#access = access;
  }

  static async create(regions: TwoRegions): Promise<PullPairs> {
    const { pool, link, authority, source, target } = regions;
    const trusted = join(pool.folder, "trusted");
    const caFile = join(trusted, "ca.crt");
    await mkdir(trusted);
    await writeFile(caFile, authority.ca);
    const registries = { far: await link.expose(link.source, source.port), near: `${target.host}:${target.port}` };
    return new PullPairs(regions, { robot: await addRobot(source, authority), caFile, registries });
  }

  /** Pushes a new image and pulls it both ways, into empty stores. Its update follows, into the same stores. */
  async measure(client: RealClient, sizes: ImageSizes, first: Way): Promise<readonly RealSample[]> {
    const { pool, source } = this.#regions;
    await using stores = await mkdtempDisposable(join(pool.folder, "stores-"));
    this.#repositories += 1;
    return await Array.fromAsync(releasesOf(sizes, `lazy/${sizes.name}-${this.#repositories}`), async (release) => {
      const { name, image } = release;
      await pushRelease(source, release);
      await eventually(async () => await this.#isListedNear(release));

      const job = { client, release, stores: stores.path };
      const beforeMs = first === "far" ? await this.#pull("far", job) : undefined;
      const nearMs = await this.#pullAtIdleNode(job);
      const farMs = beforeMs ?? (await this.#pull("far", job));
      return { client: client.name, image: name, layers: image.layers.length, bytes: bytesOf([image]), farMs, nearMs };
    });
  }

  /** Reading the manifest instead would make the near node begin to fetch the image. */
  async #isListedNear({ image, tag }: Release): Promise<boolean> {
    const { robot, registries } = this.#access;
    const url = `https://${registries.near}/v2/${image.repository}/tags/list`;
    const headers = { authorization: basicAuthorization(robot.name, robot.token) };
    const { body } = await requestWith({ ca: this.#regions.authority.ca }, url, { headers });
    return body.includes(JSON.stringify(tag));
  }

  async #pullAtIdleNode(job: Job): Promise<number> {
    await pause(Math.max(0, this.#idleSinceMs + IDLE_MS - REST_MS - performance.now()));
    const tookMs = await this.#pull("near", job);
    this.#idleSinceMs = performance.now();
    return tookMs;
  }

  /** Returns the ms. @throws unless the new blobs crossed the link during the pull. */
  async #pull(way: Way, { client, release: { image, tag }, stores }: Job): Promise<number> {
    const { link } = this.#regions;
    const { robot, caFile, registries } = this.#access;
    const login = `${robot.name}:${robot.token}`;
    const [reference, store] = [`${registries[way]}/${image.repository}:${tag}`, join(stores, way)];
    await mkdir(store, { recursive: true });
    await pause(REST_MS);

    const before = await link.carriedBytes();
    const tookMs = await timed(async () => await client.pull(link.target, { reference, login, caFile, store }));
    const crossed = (await link.carriedBytes()) - before;
    if (crossed >= bytesOf([image])) return tookMs;
    throw new Error(`only ${crossed} of ${bytesOf([image])} bytes crossed the link for ${reference}`);
  }
}
