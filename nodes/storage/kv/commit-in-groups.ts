import { mapAsync } from "../../../shared/collections/map-async.ts";
import type { Kv, KvWrite } from "../../ports/kv.ts";
import { inGroups } from "./journal.ts";

const COMMIT_BYTES = 1024 * 1024;

/** Commits writes in order, in batches of about 1 MiB, so not atomically. Returns the number of writes. */
export async function commitInGroups(kv: Pick<Kv, "commit">, writes: AsyncIterable<KvWrite>): Promise<number> {
  let count = 0;
  const singly = mapAsync(writes, (write) => [write]);
  for await (const group of inGroups(singly, COMMIT_BYTES)) {
    await kv.commit(group);
    count += group.length;
  }
  return count;
}
