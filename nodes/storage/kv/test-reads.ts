import type { Kv } from "../../ports/kv.ts";
import * as keys from "../schema/keys.ts";

/** The health self-test for metadata reads: calls each read method of the store once. */
export async function testReads(kv: Kv): Promise<void> {
  // Any small row would do. This one is written at startup.
  const key = keys.bytesOf(keys.SELF);
  await kv.get(key);
  await kv.getMany([key]);
  await Array.fromAsync(kv.entries({ from: key, to: keys.ALL.to, limit: 1 }));
}
