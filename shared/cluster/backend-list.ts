/**
 * A load balancer configured by `meridian config front` reports its backends to the nodes: HAProxy in a header of its
 * health checks, nginx in a header of each request, and gdnsd, which cannot set headers, in the query of its checks.
 *
 * The format is `PROGRAM.REGION.FALLBACKS.ADDRESSES`, as in `haproxy.eu.eu,us.1f2e3d4c,5b6a7988`. It uses addresses and
 * not node names, because a node behind a listed load balancer is not missing, and one that has moved is.
 */
import { digestOf } from "../oci/digest.ts";

export const BACKEND_LIST_HEADER = "meridian-front";
export const BACKEND_LIST_PARAMETER = "front";
export const BALANCER_PROGRAMS = ["haproxy", "nginx", "gdnsd"] as const;
export type BalancerProgram = (typeof BALANCER_PROGRAMS)[number];

/** nginx limits a parameter to 4 KiB, which is enough for 400 addresses. */
const LENGTH_MAX = 4_000;

export type BackendList = {
  readonly program: BalancerProgram;
  /** The region of the load balancer's clients. */
  readonly region: string;
  /** The regions that the configuration is restricted to; empty for all. */
  readonly regions: readonly string[];
  /** The `addressHash` of each backend. */
  readonly addresses: readonly string[];
};

export function addressHash({ origin }: URL): string {
  return digestOf(Buffer.from(origin)).slice(-8);
}

/** Returns `none`, which nodes ignore, if the list is too long. */
export function formatBackendList({ program, region, regions, addresses }: BackendList): string {
  const text = [program, region, regions.join(","), addresses.join(",")].join(".");
  return text.length > LENGTH_MAX ? "none" : text;
}

export function parseBackendList(text: string): BackendList | undefined {
  if (text.length > LENGTH_MAX) return undefined;
  const [name, region = "", regions = "", addresses = ""] = text.split(".");
  const program = BALANCER_PROGRAMS.find((known) => known === name);
  if (program === undefined || addresses === "") return undefined;
  return { program, region, regions: regions === "" ? [] : regions.split(","), addresses: addresses.split(",") };
}
