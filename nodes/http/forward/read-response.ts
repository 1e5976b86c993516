/** Reads another node's response to a forwarded request. */
import type { Dispatcher } from "undici";
import type { MemoryBudget } from "../limits/memory-budget.ts";
import type { Headers } from "../response/reply.ts";

export function pickHeaders({ headers }: Dispatcher.ResponseData, names: readonly string[]): Headers {
  return Object.fromEntries(
    names.flatMap((name) => {
      const value = headers[name.toLowerCase()];
      return typeof value === "string" ? [[name, value]] : [];
    }),
  );
}

/** Buffers the body. Rejects if it exceeds `bytesMax`, or if `budget`, the shared memory limit, evicts it. */
export async function readBody(
  { body }: Dispatcher.ResponseData,
  bytesMax: number,
  budget?: MemoryBudget,
): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  const evict = (): void => void body.destroy(new Error("too many large responses are in progress"));
  let bytes = 0;
  try {
    for await (const part of body) {
      if (!(part instanceof Uint8Array)) continue;
      bytes += part.length;
      if (bytes > bytesMax) throw new Error(`the other node answered with more than ${bytesMax} bytes`);
      parts.push(part);
      budget?.hold(parts, bytes, evict);
    }
  } finally {
    budget?.release(parts, evict);
  }
  return Buffer.concat(parts);
}
