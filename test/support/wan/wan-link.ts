/** A long link between two sites: `packet-link.ts` as root, or `proxy-link.ts`. This process reaches both without delay. */
import { setTimeout as sleep } from "node:timers/promises";
import { type RunOptions, run } from "../deploy/programs.ts";
import { eventually } from "../eventually.ts";

/** More than idle nodes send in a round trip. */
const IDLE_BYTES_MAX = 8 * 1024;

export type LinkShape = {
  readonly roundTripMs: number;
  readonly bytesPerSecond: number;
  /** Random, and in both directions. */
  readonly lossPercent: number;
  /** How long a packet may wait at the packet link's bottleneck; one round trip by default. */
  readonly queueMs?: number;
};

export type Site = {
  /** Where its servers listen. */
  readonly host: string;
  /** Where its programs reach this process. */
  readonly gateway: string;
  /** The words before a command that make it run there, under the same process id. */
  readonly prefix: readonly string[];
};

export type WanLink = AsyncDisposable & {
  readonly kind: "packets" | "proxy";
  readonly shape: LinkShape;
  readonly source: Site;
  readonly target: Site;
  /** Returns the `host:port` at which the other site reaches a port of `site`. */
  readonly expose: (site: Site, port: number) => Promise<string>;
  /** Lets nothing pass, without telling either end. */
  readonly cut: () => Promise<void>;
  readonly heal: () => Promise<void>;
  /** What has crossed to the target. Packets count with their headers. */
  readonly carriedBytes: () => Promise<number>;
};

export const THIS_MACHINE: Site = { host: "127.0.0.1", gateway: "127.0.0.1", prefix: [] };

/** Returns what the command prints. @throws unless it succeeds. */
export async function runAt(site: Site, command: readonly string[], options?: RunOptions): Promise<string> {
  const [program = "", ...words] = [...site.prefix, ...command];
  return (await run(program, words, options)).stdout;
}

/** Returns the bytes that have crossed, once those that nobody waits for any more have done so too. */
export async function settledBytes(link: WanLink): Promise<number> {
  await eventually(async () => {
    const before = await link.carriedBytes();
    await sleep(1.5 * link.shape.roundTripMs);
    return (await link.carriedBytes()) - before < IDLE_BYTES_MAX;
  });
  return await link.carriedBytes();
}
