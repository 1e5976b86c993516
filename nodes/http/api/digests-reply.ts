/** All tags and referrers of a repository may take tens of megabytes, so a long response is streamed in chunks. */

import { setImmediate as nextTurn } from "node:timers/promises";
import type { DigestsJson } from "../../../shared/api/repositories.ts";
import { defined } from "../../../shared/defined.ts";
import type { Digests } from "../../registry/lists/list-digests.ts";
import { jsonReply, type Reply, streamReply } from "../response/reply.ts";

const CHUNK_ENTRIES = 2_000;

export function digestsReply(name: string, { tags, referrers, manifests, blocksHash, bans, bansHash }: Digests): Reply {
  const tagJson = ({ tag, digest, version }: Digests["tags"][number]): DigestsJson["tags"][number] =>
    manifests === undefined || version === undefined ? { tag, digest } : { tag, digest, version };
  if (tags.length + referrers.length + (manifests?.length ?? 0) <= CHUNK_ENTRIES) {
    return jsonReply(200, {
      name,
      tags: tags.map(tagJson),
      referrers,
      ...defined({ manifests, blocksHash, bans, bansHash }),
    } satisfies DigestsJson);
  }
  return streamReply({ "Content-Type": "application/json" }, async function* pieces() {
    yield Buffer.from(`${JSON.stringify({ name, blocksHash, bans, bansHash }).slice(0, -1)},"tags":[`);
    yield* encodeEntries(tags, tagJson);
    yield Buffer.from('],"referrers":[');
    yield* encodeEntries(referrers, (referrer) => referrer);
    if (manifests !== undefined) {
      yield Buffer.from('],"manifests":[');
      yield* encodeEntries(manifests, (manifest) => manifest);
    }
    yield Buffer.from("]}");
  });
}

async function* encodeEntries<Entry>(
  list: readonly Entry[],
  jsonOf: (entry: Entry) => object,
): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < list.length; at += CHUNK_ENTRIES) {
    const entries = JSON.stringify(list.slice(at, at + CHUNK_ENTRIES).map(jsonOf)).slice(1, -1);
    yield Buffer.from(at === 0 ? entries : `,${entries}`);
    await nextTurn();
  }
}
