/**
 * undici parses HTTP in WebAssembly. At the first response V8 begins to optimise that parser, which takes a third as long
 * as all the rest of a short command, and the process cannot exit before it is done.
 *
 * V8 rejects cached code while its flags differ from the defaults. So they are changed only from the first connection,
 * which creates the parser, to the first response, which compiles it.
 */
import { subscribe, unsubscribe } from "node:diagnostics_channel";

export function keepParserUnoptimised(): void {
  setFlagsAtFirst("undici:client:beforeConnect", "--no-wasm-dynamic-tiering --no-wasm-tier-up");
  setFlagsAtFirst("undici:request:headers", "--wasm-dynamic-tiering --wasm-tier-up");
}

function setFlagsAtFirst(channel: string, flags: string): void {
  const setFlags = (): void => {
    unsubscribe(channel, setFlags);
    process.getBuiltinModule("node:v8").setFlagsFromString(flags);
  };
  subscribe(channel, setFlags);
}
