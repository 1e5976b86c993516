/**
 * How a file of `meridian config front` tells the nodes which addresses it lists: HAProxy in a header of its health
 * checks, nginx in that of each request, and gdnsd, which can set none, in the query of its checks.
 *
 * The text is `PROGRAM.REGION.FALLBACKS.ADDRESSES`, as in `haproxy.eu.eu,us.1f2e3d4c,5b6a7988`. It has addresses and not
 * names, because a node behind a listed load balancer is not missing, and one that has moved is.
 */
import { digestOf } from "../oci/digest.ts";

export const FRONT_LIST_HEADER = "meridian-front";
export const FRONT_LIST_PARAMETER = "front";
export const FRONT_PROGRAMS = ["haproxy", "nginx", "gdnsd"] as const;
export type FrontProgram = (typeof FRONT_PROGRAMS)[number];

/** nginx reads no longer parameter than 4 KiB. That is enough for 400 addresses. */
const LENGTH_MAX = 4_000;

export type FrontList = {
  readonly program: FrontProgram;
  /** Of its clients. */
  readonly region: string;
  /** The only regions that it is meant to list; empty for all. */
  readonly regions: readonly string[];
  /** From `addressHash`. */
  readonly addresses: readonly string[];
};

export function addressHash({ origin }: URL): string {
  return digestOf(Buffer.from(origin)).slice(-8);
}

/** Returns `none`, which nodes ignore, if the list is too long. */
export function formatFrontList({ program, region, regions, addresses }: FrontList): string {
  const text = [program, region, regions.join(","), addresses.join(",")].join(".");
  return text.length > LENGTH_MAX ? "none" : text;
}

export function parseFrontList(text: string): FrontList | undefined {
  if (text.length > LENGTH_MAX) return undefined;
  const [name, region = "", regions = "", addresses = ""] = text.split(".");
  const program = FRONT_PROGRAMS.find((known) => known === name);
  if (program === undefined || addresses === "") return undefined;
  return { program, region, regions: regions === "" ? [] : regions.split(","), addresses: addresses.split(",") };
}
