/** The lab's proxies as a link. They need no root, but lose no packets and have no congestion control. */
import { LinkDirection } from "../../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../../cluster-sim/lab/link-proxy.ts";
import { invariant } from "../../../shared/invariant.ts";
import { type LinkShape, THIS_MACHINE, type WanLink } from "./wan-link.ts";

export type ProxyLink = WanLink & {
  /** Lifts the limit on bandwidth until `heal`. */
  readonly unthrottle: () => void;
};

export function openProxyLink(shape: LinkShape): ProxyLink {
  const { roundTripMs, bytesPerSecond, lossPercent } = shape;
  invariant(lossPercent === 0, "a proxy is not asked to lose packets");
  const toxics = { latency: { latencyMs: roundTripMs / 2, jitterMs: 0 }, bandwidth: { bytesPerSecond } };
  const [toSource, toTarget] = [new LinkDirection(toxics), new LinkDirection(toxics)];
  const [source, target] = [{ ...THIS_MACHINE }, { ...THIS_MACHINE }];
  const proxies = new AsyncDisposableStack();
  return {
    kind: "proxy",
    shape,
    source,
    target,
    expose: async (site, port) => {
      const [upstream, downstream] = site === source ? [toSource, toTarget] : [toTarget, toSource];
      const proxy = await LinkProxy.listen({ target: { host: site.host, port }, upstream, downstream });
      proxies.defer(async () => await proxy.close());
      return proxy.address;
    },
    cut: async () => {
      for (const direction of [toSource, toTarget]) direction.poison({ timeout: true });
    },
    unthrottle: () => {
      for (const direction of [toSource, toTarget]) direction.poison({ bandwidth: { bytesPerSecond: 1e9 } });
    },
    heal: async () => {
      for (const direction of [toSource, toTarget]) direction.heal();
    },
    carriedBytes: async () => toTarget.sentBytes,
    [Symbol.asyncDispose]: async () => await proxies.disposeAsync(),
  };
}
