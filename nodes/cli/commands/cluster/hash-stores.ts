/** `verify --deep`: makes all members hash their blobs in parallel, and reports progress. */

import { type StoreCheckJson, VERIFY_API } from "../../../../shared/api/verify.ts";
import { formatSize, pluralize } from "../../../../shared/format.ts";
import { parseDigest, positionOf } from "../../../../shared/oci/digest.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { isUserError } from "../../terminal/cli-error.ts";
import type { CountLine } from "../../terminal/progress.ts";
import { safeText } from "../../terminal/table.ts";

const PROGRESS_EVERY_MS = 5_000;
/** The events are not shown. They keep the call alive while a node hashes a large layer. */
const KEEP_ALIVE: CountLine = { show: () => undefined, end: () => undefined };

export type HashedStore = StoreCheckJson & { readonly blobs: number; readonly bytes: number };

type HashContext = {
  readonly client: ManagementClient;
  readonly show: (line: string) => void;
  readonly signal: AbortSignal;
};

export async function hashStores(context: HashContext): Promise<readonly HashedStore[]> {
  const { members } = await context.client.cluster(context.signal);
  const nodes = members.flatMap(({ node, status }) => (status === "left" || status === "evicted" ? [] : (node ?? [])));
  return await Promise.all([...new Set(nodes)].map(async (node) => await hashStore(context, node)));
}

async function hashStore({ client, show, signal }: HashContext, node: string): Promise<HashedStore> {
  const sums = { blobs: 0, bytes: 0, faults: 0 };
  let shownAtMs = Number.NEGATIVE_INFINITY;
  let after: string | undefined;
  try {
    do {
      const page = await client.request(VERIFY_API.blobs, { json: { node, after }, progress: KEEP_ALIVE }, signal);
      for (const key of ["blobs", "bytes", "faults"] as const) sums[key] += page[key];
      after = page.next;
      if (after !== undefined && performance.now() - shownAtMs < PROGRESS_EVERY_MS) continue;
      shownAtMs = performance.now();
      const progress = after === undefined ? "done" : `about ${Math.floor(99 * positionOf(parseDigest(after)))}%`;
      show(`${safeText(node)}: hashed ${pluralize(sums.blobs, "blob")} (${formatSize(sums.bytes)}), ${progress}`);
    } while (after !== undefined);
    return { node, state: "checked", ...sums };
  } catch (cause) {
    if (signal.aborted || !isUserError(cause)) throw cause;
    return { node, state: "failed", ...sums, reason: cause.message };
  }
}
