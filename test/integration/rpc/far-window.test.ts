import { once } from "node:events";
import { createServer, type ServerHttp2Session } from "node:http2";
import { expect, test } from "vitest";
import { LinkDirection } from "../../../cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "../../../cluster-sim/lab/link-proxy.ts";
import { FAR_WINDOW_BYTES, openHttp2Transport } from "../../../nodes/rpc/client/http2-transport.ts";
import { invariant } from "../../../shared/invariant.ts";

test("a far peer is given a wider window, for each stream and for the connection", async () => {
  await using stack = new AsyncDisposableStack();
  const server = stack.use(createServer().listen(0, "127.0.0.1"));
  const accepted = Promise.withResolvers<ServerHttp2Session>();
  server.once("session", accepted.resolve);
  await once(server, "listening");
  const address = server.address();
  invariant(typeof address === "object" && address !== null, "a listening server has a port");
  const line = await LinkProxy.listen({
    target: { host: address.address, port: address.port },
    upstream: new LinkDirection({ latency: { latencyMs: 120, jitterMs: 0 } }),
    downstream: new LinkDirection(),
  });
  stack.defer(async () => await line.close());

  const transport = openHttp2Transport(line.address);
  stack.defer(transport.destroy);
  await transport.opened;

  const sender = await accepted.promise;
  await expect
    .poll(() => [sender.remoteSettings.initialWindowSize, sender.state.remoteWindowSize], { timeout: 10_000 })
    .toEqual([FAR_WINDOW_BYTES, FAR_WINDOW_BYTES]);
});
