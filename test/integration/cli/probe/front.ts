/** A small reverse proxy that makes the mistakes it is told to, and the command that probes it. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type IncomingMessage, request, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { buffer } from "node:stream/consumers";
import type { Step } from "../../../../nodes/cli/probe/report.ts";
import type { WatchResult } from "../../../../nodes/cli/probe/watch.ts";
import type { TlsMaterial } from "../../../../nodes/ports/tls.ts";
import { type TypedIn, type } from "../../../support/clients/cli-session.ts";

/** A request on its way, which a rule may change. */
export type Passing = {
  readonly method: string;
  readonly path: string;
  readonly bytes: number;
  readonly headers: IncomingHttpHeaders;
  /** Of the node that gets it. */
  port: number;
  /** Replaces the answer's `Location`, if it has one. */
  location?: (path: string) => string;
};

/** A status is answered with an HTML page, in place of the node. */
type Verdict = number | "hang" | "reset" | undefined;
export type Rule = (passing: Passing) => Verdict | Promise<Verdict>;

export type Front = AsyncDisposable & {
  readonly host: string;
  readonly origin: string;
  readonly counts: { connections: number; requests: number };
};

export async function startFront(port: number, rule: Rule = () => undefined, tls?: TlsMaterial): Promise<Front> {
  const scheme = tls === undefined ? "http" : "https";
  const counts = { connections: 0, requests: 0 };
  const serve = async (incoming: IncomingMessage, response: ServerResponse): Promise<void> => {
    counts.requests += 1;
    const body = await buffer(incoming);
    const { method = "", url: path = "" } = incoming;
    const headers = { ...incoming.headers, "x-forwarded-proto": scheme };
    const passing: Passing = { method, path, bytes: body.length, headers, port };
    const verdict = await rule(passing);
    if (verdict === undefined) await forward(passing, body, response);
    else if (verdict === "reset") response.destroy();
    else if (verdict !== "hang") {
      response.writeHead(verdict, { "content-type": "text/html" }).end("<title>Oops</title>");
    }
  };
  const server = tls === undefined ? createServer() : createTlsServer(tls);
  server.on("request", (incoming: IncomingMessage, response: ServerResponse) => {
    serve(incoming, response).catch(() => response.destroy());
  });
  server.on("connection", () => {
    counts.connections += 1;
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("a server on a port has one");
  const host = `127.0.0.1:${address.port}`;
  const close = async (): Promise<void> => {
    server.closeAllConnections();
    await once(server.close(), "close");
  };
  return { host, origin: `${scheme}://${host}`, counts, [Symbol.asyncDispose]: close };
}

async function forward({ method, path, headers, port, location }: Passing, body: Buffer, response: ServerResponse) {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  request({ host: "127.0.0.1", port, method, path, headers, agent: false }, resolve).on("error", reject).end(body);
  const answer = await promise;
  const named = answer.headers.location;
  const changed = named === undefined || location === undefined ? {} : { location: location(named) };
  // It offers to keep the connection, so that only the client decides to close it.
  const { connection: _, ...passed } = answer.headers;
  response.writeHead(answer.statusCode ?? 502, { ...passed, ...changed }).end(await buffer(answer));
}

export type Probed = {
  readonly exitCode: number;
  readonly err: string;
  readonly tag: string;
  readonly passed: boolean;
  readonly steps: readonly Step[];
  readonly watch?: WatchResult;
  /** `result: detail` of each step that has failed or has left something. */
  readonly findings: Readonly<Record<string, string>>;
};

export async function probe(words: readonly string[], options?: TypedIn): Promise<Probed> {
  const { exitCode, out, err } = await type(["probe", ...words, "--format", "json"], options);
  const report: Omit<Probed, "findings"> = JSON.parse(out);
  const found = report.steps.filter(({ result }) => result === "failed" || result === "left");
  const findings = Object.fromEntries(found.map(({ step, result, detail }) => [step, `${result}: ${detail}`]));
  return { ...report, exitCode, err, findings };
}
