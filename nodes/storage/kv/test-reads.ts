import type { Kv } from "../../ports/kv.ts";
import * as keys from "../schema/keys.ts";

/** The self-test of reading metadata: reads a row in each way that the store has. */
export async function testReads(kv: Kv): Promise<void> {
  const key = keys.bytesOf(keys.CLOSED_CEILING);
  await kv.get(key);
  await kv.getMany([key]);
  await Array.fromAsync(kv.entries({ from: key, to: keys.ALL.to, limit: 1 }));
}
