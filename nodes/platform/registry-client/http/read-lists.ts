import { setImmediate as nextTurn } from "node:timers/promises";
import type { JsonObject } from "../../../../shared/encoding/json.ts";
import { type EntryReaders, JsonOutline } from "../../../../shared/encoding/json-outline.ts";
import { type HttpResponse, protocolFailure } from "./message.ts";

/** The limit is high, because some registries ignore the page size and send the entire list. */
const BYTES_MAX = 64 * 1024 * 1024;

/**
 * Streams the array entries of a JSON response to `readers`. Returns the object with those arrays empty, or `undefined`
 * if the body is not a JSON object; the caller must then discard the entries.
 */
export async function readLists({ url, body }: HttpResponse, readers: EntryReaders): Promise<JsonObject | undefined> {
  const parser = new JsonOutline(readers);
  let bytes = 0;
  try {
    for await (const chunk of body) {
      // A fast sender's chunks would otherwise all be parsed in one turn of the event loop.
      if (bytes > 0) await nextTurn();
      bytes += chunk.length;
      if (bytes > BYTES_MAX) throw protocolFailure(url, `the response is larger than ${BYTES_MAX} bytes`);
      parser.write(chunk);
    }
    return parser.end();
  } catch (cause) {
    if (cause instanceof SyntaxError) return undefined;
    throw cause;
  }
}
