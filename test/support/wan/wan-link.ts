/** A long link between two sites: `packet-link.ts` as root, or `proxy-link.ts`. This process reaches both without delay. */
import { type RunOptions, run } from "../deploy/programs.ts";

export type LinkShape = {
  readonly roundTripMs: number;
  readonly bytesPerSecond: number;
  /** Random, and in both directions. */
  readonly lossPercent: number;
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
