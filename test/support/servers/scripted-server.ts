import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type OutgoingHttpHeaders, type Server } from "node:http";
import { buffer } from "node:stream/consumers";

export type Received = {
  readonly method: string;
  readonly url: URL;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
  readonly bytes: Buffer;
};
export type Scripted = {
  readonly status?: number;
  readonly headers?: OutgoingHttpHeaders;
  readonly json?: unknown;
  /** In place of `json`. */
  readonly bytes?: Buffer;
  /** Closes the connection after so many of `bytes`. */
  readonly cutAfter?: number;
  /** Closes the connection without an answer. */
  readonly isLost?: true;
  /** Holds the answer back until this resolves. */
  readonly after?: Promise<unknown>;
};
export type ScriptedServer = AsyncDisposable & {
  readonly host: string;
  readonly server: Server;
  readonly received: readonly Received[];
};

/** Starts an HTTP server, by default on loopback, that records each request, and responds as `script` says. */
export async function startScriptedServer(
  script: (request: Received) => Scripted,
  host = "127.0.0.1",
): Promise<ScriptedServer> {
  const received: Received[] = [];
  const server = createServer((incoming, response) => {
    const respond = async (bytes: Buffer): Promise<void> => {
      const { method = "", url = "", headers } = incoming;
      const request = { method, url: new URL(url, `http://${headers.host}`), headers, body: bytes.toString(), bytes };
      received.push(request);
      const reply = script(request);
      if (reply.after !== undefined) await reply.after;
      if (reply.isLost === true) {
        response.destroy();
        return;
      }
      response.writeHead(reply.status ?? 200, reply.headers);
      if (reply.cutAfter === undefined) response.end(reply.bytes ?? JSON.stringify(reply.json));
      else response.write(reply.bytes?.subarray(0, reply.cutAfter) ?? "", () => incoming.socket.end());
    };
    buffer(incoming).then(respond, () => response.destroy());
  });
  await once(server.listen(0, host), "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("a server on a port has one");
  return {
    host: `${host}:${address.port}`,
    server,
    received,
    [Symbol.asyncDispose]: async () => {
      server.close().closeAllConnections();
      await once(server, "close");
    },
  };
}
