/** One HTTPS address before the nodes, which a test points at one of them. */
import { once } from "node:events";
import { createServer as createHttpsServer, request } from "node:https";
import { connect, createServer, type Server, type Socket } from "node:net";
import { pipeline } from "node:stream";
import type { TlsMaterial } from "../../../nodes/ports/tls.ts";
import { parseHostPort } from "../../../shared/host-port.ts";
import { invariant } from "../../../shared/invariant.ts";

export class SwitchedFront {
  /** The nodes know the front by a name, and themselves by an IP address. */
  url = "";
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  #node = { host: "127.0.0.1", port: 0 };

  private constructor(tls: TlsMaterial | undefined) {
    this.#server = tls === undefined ? this.#passing() : this.#ending(tls);
    this.#server.on("connection", (socket) => this.#sockets.add(socket));
  }

  /** With `tls` the front ends TLS and replaces `Host`. Without, it passes the bytes through. */
  static async start(tls?: TlsMaterial): Promise<SwitchedFront> {
    const front = new SwitchedFront(tls);
    await once(front.#server.listen(0, "127.0.0.1"), "listening");
    const address = front.#server.address();
    invariant(typeof address === "object" && address !== null, "a listening server has a port");
    front.url = `https://localhost:${address.port}`;
    return front;
  }

  /** New connections go to this node. */
  pointAt({ registry }: { readonly registry: string }): void {
    const node = parseHostPort(registry);
    invariant(node !== undefined, "a node listens at host:port");
    this.#node = node;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await this.#server[Symbol.asyncDispose]();
  }

  #passing(): Server {
    return createServer((client) => void pipeline(client, connect(this.#node), client, () => undefined));
  }

  #ending(tls: TlsMaterial): Server {
    return createHttpsServer(tls, (incoming, outgoing) => {
      const { host, ...passed } = incoming.headers;
      const headers = { ...passed, "x-forwarded-host": host, "x-forwarded-proto": "https" };
      const options = { ...this.#node, method: incoming.method, path: incoming.url, headers, ca: tls.ca, agent: false };
      const forwarded = request(options, (answer) => {
        // `pipeline` throws if the client has gone meanwhile.
        if (outgoing.destroyed) answer.destroy();
        else pipeline(answer, outgoing.writeHead(answer.statusCode ?? 502, answer.headers), () => undefined);
      });
      incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
    });
  }
}
