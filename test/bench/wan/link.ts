/** The links of the cells. Proxies run in this process: nothing may block it while a clock runs. */

import { LinkDirection } from "../../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../../cluster-sim/lab/link-proxy.ts";
import { openPacketLink, whyNoPacketLink } from "../../support/wan/packet-link.ts";
import { openProxyLink } from "../../support/wan/proxy-link.ts";
import type { LinkShape, WanLink } from "../../support/wan/wan-link.ts";
import type { Address } from "../harness/exchange.ts";
import { SkippedCell } from "../harness/report.ts";
import { positive } from "../harness/variables.ts";

export const MIB = 1024 * 1024;
export const LINK_BYTES_PER_SECOND = 50 * MIB;
/** The headers of IP and TCP alone make it 1.036. */
export const BYTES_PER_BYTE_MAX = 1.05;
export const MBIT_BYTES = 125_000;

export function longLink(roundTripMs: number, lossPercent: number): LinkShape {
  return { roundTripMs, lossPercent, bytesPerSecond: 400 * MBIT_BYTES };
}

/** Applies WAN_SCALE, and rounds up to whole MiB. */
export function scaled(bytes: number): number {
  return Math.ceil((positive("WAN_SCALE", 1) * bytes) / MIB) * MIB;
}

/** Opens the packet link, or else the proxy. @throws {SkippedCell} when the proxy would have to lose packets. */
export async function openWanLink(shape: LinkShape, folder: string): Promise<WanLink> {
  const why = whyNoPacketLink();
  if (why === undefined) return await openPacketLink(shape, folder);
  if (shape.lossPercent > 0) throw new SkippedCell(`only the packet link loses packets, and ${why}`);
  process.stdout.write(`no packet link: ${why}. Measuring over the lab's proxy, which is faster than real TCP.\n`);
  return openProxyLink(shape);
}

/** Puts the lab's proxy in front of any server, for clients on loopback. */
export async function openLink(target: Address, roundTripMs: number): Promise<Address & AsyncDisposable> {
  const toxics = {
    latency: { latencyMs: roundTripMs / 2, jitterMs: 0 },
    bandwidth: { bytesPerSecond: LINK_BYTES_PER_SECOND },
  };
  const proxy = await LinkProxy.listen({
    target,
    upstream: new LinkDirection(toxics),
    downstream: new LinkDirection(toxics),
  });
  return { ...addressOf(proxy.address), [Symbol.asyncDispose]: async () => await proxy.close() };
}

/** The time that the bandwidth alone demands. */
export function linkMs(bytes: number): number {
  return (1000 * bytes) / LINK_BYTES_PER_SECOND;
}

export function describeLink({ kind, shape: { bytesPerSecond, roundTripMs, lossPercent } }: WanLink): string {
  const loss = lossPercent === 0 ? "" : `, ${lossPercent} % loss`;
  const transport = kind === "packets" ? "TCP with CUBIC" : "the lab's proxy";
  return `${roundTripMs} ms round trip${loss}, ${Math.round(bytesPerSecond / MBIT_BYTES)} Mbit/s, ${transport}`;
}

export function addressOf(hostAndPort: string): Address {
  const { hostname, port } = new URL(`http://${hostAndPort}`);
  return { host: hostname, port: Number(port) };
}
