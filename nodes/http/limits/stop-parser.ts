import type { Socket } from "node:net";

import { isJsonObject } from "../../../shared/encoding/json.ts";
import { isOlderVersion } from "../../../shared/version.ts";

/** What a callback returns to make Node's parser fail. */
const PARSER_ERROR = -1;
/** From this version on, Node dispatches no request of a destroyed socket, and passes on a read's chunks as one. */
const NODE_STOPS_PARSER = !isOlderVersion(process.versions.node, "26.15.0");

/**
 * Closes a flooding connection. The parser of an older Node would go on with all the input it has buffered, which may be
 * 2,400 requests or 10,000 chunks: two thousand such connections blocked the node for half a minute. There is no public
 * way to stop it, so its callbacks are removed.
 */
export function destroyAndStopParser(socket: Socket): void {
  if (socket.destroyed) return;
  socket.destroy();
  if (NODE_STOPS_PARSER) return;
  const parser: unknown = Reflect.get(socket, "parser");
  if (!isJsonObject(parser)) return;
  const slot = String(Reflect.get(parser.constructor, "kOnBody"));
  const onBody = parser[slot];
  Object.assign(parser, { incoming: null, onIncoming: () => PARSER_ERROR, [slot]: null });
  // Node reuses the parser for another connection, and resets `incoming` and `onIncoming` but not the body callback.
  socket.prependOnceListener("close", () => Object.assign(parser, { [slot]: onBody }));
}
