/**
 * The API by which other processes drive a lab: JSON over HTTP on the loopback address. `GET /status` returns the state
 * of the lab, `POST /command` with `{"words": ["cut", "eu", "us"]}` does what the prompt would do, and `POST /down`
 * ends the lab. `POST /requests` hands the load's records over to a drill, `POST /reset` makes the load forget its
 * images, and `POST /clients` with `{"regions": ["eu"]}` makes it also go through the address of these regions' clients.
 *
 * The API can kill processes, so it must not obey a web page in the user's browser. A request must name the loopback
 * address as its host and have no `Origin`, and a `POST` must be declared as JSON, which a page can't do across
 * origins.
 */
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { isJsonArray, isJsonObject, parseJson } from "../../shared/encoding/json.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { FrontStatus } from "./front/front.ts";
import type { Lab, NodeState } from "./lab.ts";
import { LabCommandError, parseLabCommand, performLabCommand } from "./lab-command.ts";
import type { Load, LoadCounters } from "./load.ts";
import type { LineStatus } from "./network.ts";
import { expectRegion, UnknownNodeError } from "./topology.ts";

const LOOPBACK = "127.0.0.1";
const BODY_BYTES_MAX = 64 * 1024;
const JSON_DEPTH_MAX = 4;

export type LabStatus = {
  readonly pid: number;
  readonly dataDirectory: string;
  readonly nodes: readonly {
    readonly name: string;
    readonly region: string;
    readonly registry: string;
    readonly peer: string;
    readonly ops: string;
    readonly log: string;
    readonly state: NodeState;
    /** When it last began to answer, in ms since the epoch. */
    readonly startedAtMs?: number;
    readonly isDiskFull: boolean;
    /** As the load sees it. */
    readonly lagMs: number;
    /** Absent while the node does not run. */
    readonly pid?: number;
  }[];
  readonly links: readonly LineStatus[];
  /** Absent in a lab without a front. */
  readonly fronts?: readonly FrontStatus[];
  readonly load: LoadCounters;
  /** The load's patterns that no running node may take. Absent if there are none. */
  readonly unsentImages?: readonly string[];
};

export type Control = { readonly address: string; readonly close: () => Promise<void> };

type ControlDeps = { readonly lab: Lab; readonly load: Load; readonly onDown: () => void };

/** @throws when the port is taken. */
export async function startControl(port: number, deps: ControlDeps): Promise<Control> {
  const server = createServer((request, response) => {
    answer(request, deps).then(
      ({ status, value }) => send(response, status, value),
      (cause: unknown) => send(response, statusOf(cause), { error: messageOf(cause) }),
    );
  });
  server.listen(port, LOOPBACK);
  await once(server, "listening");
  return { address: `${LOOPBACK}:${port}`, close: async () => await close(server) };
}

export function statusOfLab(lab: Lab, load: Load): LabStatus {
  const fronts = lab.fronts();
  const unsentImages = load.unsentImages();
  return {
    pid: process.pid,
    dataDirectory: lab.dataDirectory,
    nodes: lab.nodes.map(({ name, region, registry, peer, ops, log, pid, state, startedAtMs, isDiskFull }) => {
      const running = pid();
      return {
        name,
        region,
        registry,
        peer,
        ops,
        log,
        state: state(),
        startedAtMs: startedAtMs(),
        isDiskFull: isDiskFull(),
        lagMs: load.lagMsAt(name),
        ...(running === undefined ? {} : { pid: running }),
      };
    }),
    links: lab.links(),
    ...(fronts.length === 0 ? {} : { fronts }),
    load: load.counters(),
    ...(unsentImages.length === 0 ? {} : { unsentImages }),
  };
}

class RefusedError extends Error {
  override readonly name = "RefusedError";
}

type Answer = { readonly status: number; readonly value: unknown };

async function answer(request: IncomingMessage, { lab, load, onDown }: ControlDeps): Promise<Answer> {
  refuseStrangers(request);
  switch (`${request.method ?? ""} ${request.url ?? ""}`) {
    case "GET /status":
      return { status: 200, value: statusOfLab(lab, load) };
    case "POST /command": {
      const command = parseLabCommand(listIn(await readBody(request), "words", ["cut", "eu", "us"]));
      return { status: 200, value: { done: await performLabCommand(command, lab, load) } };
    }
    case "POST /requests":
      return { status: 200, value: load.requests.take() };
    case "POST /reset":
      load.reset();
      return { status: 200, value: { done: load.summary() } };
    case "POST /clients": {
      const regions = listIn(await readBody(request), "regions", ["eu"]);
      for (const region of regions) expectRegion(region, lab.nodes);
      if (regions.length > 0) await lab.openFront();
      const fronts = lab.fronts().filter(({ region }) => regions.includes(region));
      load.setClients(fronts);
      return { status: 200, value: { fronts } };
    }
    case "POST /down":
      onDown();
      return { status: 202, value: { done: "the lab is stopping" } };
    default:
      return {
        status: 404,
        value: {
          error: "there are GET /status, POST /command, POST /requests, POST /reset, POST /clients and POST /down",
        },
      };
  }
}

function refuseStrangers({ headers, method, socket }: IncomingMessage): void {
  const host = `${LOOPBACK}:${socket.localPort ?? 0}`;
  const isJson = headers["content-type"] === "application/json";
  if (headers.host !== host || headers.origin !== undefined || (method === "POST" && !isJson)) {
    throw new RefusedError(`this API answers ${host} only, takes application/json only, and no web page`);
  }
}

function listIn(body: unknown, key: string, example: readonly string[]): readonly string[] {
  const list = isJsonObject(body) ? body[key] : undefined;
  if (isJsonArray(list)) return list.map(String);
  throw new LabCommandError(`write {"${key}": ["${example.join('", "')}"]}`);
}

async function readBody(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let length = 0;
  const body: AsyncIterable<unknown> = request;
  for await (const chunk of body) {
    if (!(chunk instanceof Buffer)) continue;
    length += chunk.length;
    if (length > BODY_BYTES_MAX) throw new LabCommandError(`a body of more than ${BODY_BYTES_MAX} bytes`);
    chunks.push(chunk);
  }
  try {
    return parseJson(Buffer.concat(chunks), JSON_DEPTH_MAX);
  } catch (cause) {
    throw new LabCommandError("the body is not JSON", { cause });
  }
}

function statusOf(cause: unknown): number {
  if (cause instanceof RefusedError) return 403;
  return cause instanceof LabCommandError || cause instanceof UnknownNodeError ? 400 : 500;
}

function send(response: ServerResponse, status: number, value: unknown): void {
  const body = Buffer.from(`${JSON.stringify(value)}\n`);
  // A connection that is kept alive would outlive the lab that its request has ended.
  const headers = { "content-type": "application/json", "content-length": body.length, connection: "close" };
  response.writeHead(status, headers);
  response.end(body);
}

async function close(server: Server): Promise<void> {
  const closed = once(server, "close");
  server.close();
  server.closeIdleConnections();
  await closed;
}
