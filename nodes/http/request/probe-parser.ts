/** Checks the undocumented parts of Node's HTTP parser on which `stop-parser.ts` and `CoalescingRequest` depend. */
import { createServer } from "node:http";
import { Duplex } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { destroyAndStopParser } from "../limits/stop-parser.ts";
import { CoalescingRequest } from "./coalescing-request.ts";

const REQUEST = `PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n${"1\r\nx\r\n".repeat(64)}0\r\n\r\n`;

/** Feeds the parser two requests of one-byte chunks. Returns whether `stop` halts it at the first `onTinyChunk`. */
export async function canStopParser(stop = destroyAndStopParser): Promise<boolean> {
  let [requests, tinyChunks] = [0, 0];
  const server = createServer({ IncomingMessage: CoalescingRequest }, (request) => {
    requests += 1;
    request.onTinyChunk = (socket) => {
      tinyChunks += 1;
      stop(socket);
    };
  });
  const connection = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
  server.emit("connection", connection);
  connection.push(REQUEST + REQUEST);
  await nextTurn();
  connection.destroy();
  return requests === 1 && tinyChunks === 1;
}
