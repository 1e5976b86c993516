/** A load balancer that sends each request to the next server, and checks no health. */
import { once } from "node:events";
import { createServer, request } from "node:http";
import { pipeline } from "node:stream/promises";
import { reservedPort } from "../reserved-port.ts";

export type RoundRobin = AsyncDisposable & {
  /** host:port */
  readonly address: string;
  /** Sends the next request to `servers[index]`. */
  readonly turnTo: (index: number) => void;
  readonly turn: () => number;
  /** Breaks the connections of the clients. */
  readonly disconnect: () => void;
};

/** The limits that tests meet must be those of the servers. */
const OPTIONS = { maxHeaderSize: 1024 * 1024, keepAliveTimeout: 0 };

/** `servers` are host:port. */
export async function startRoundRobin(servers: readonly string[]): Promise<RoundRobin> {
  let turn = 0;
  const balancer = createServer(OPTIONS, (asked, answer) => {
    const { method, url: path, headers } = asked;
    const passed = request(`http://${servers[turn % servers.length]}`, { method, path, headers, agent: false });
    turn += 1;
    passed.on("response", (got) => {
      answer.writeHead(got.statusCode ?? 502, got.headers).flushHeaders();
      // The client may have gone meanwhile.
      pipeline(got, answer).catch(() => got.destroy());
    });
    passed.on("error", () => answer.destroy());
    asked.pipe(passed);
  });
  const port = await reservedPort();
  await once(balancer.listen(port, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${port}`,
    turnTo: (index) => {
      turn = index;
    },
    turn: () => turn,
    disconnect: () => balancer.closeAllConnections(),
    [Symbol.asyncDispose]: async () => {
      balancer.closeAllConnections();
      await once(balancer.close(), "close");
    },
  };
}
