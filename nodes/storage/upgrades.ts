/**
 * What turns the rows of one format of the data directory into those of the next. Each step is repeated after a crash,
 * so it must do nothing to rows that it has changed already. `platform/format.ts` runs them, after a backup.
 */
import { invariant } from "../../shared/invariant.ts";
import { parseManifest } from "../../shared/manifest.ts";
import type { Kv, KvWrite } from "../ports/kv.ts";
import { seal } from "./envelope.ts";
import * as keys from "./keys.ts";
import { decodeContent, encodeReferrer, referrerRowOf } from "./rows.ts";
import { StoredView } from "./view.ts";

/** Yields the writes of one step. */
type Upgrade = (kv: Kv) => AsyncIterable<KvWrite>;

/** The first leads from format 1 to format 2, and so on. */
export const UPGRADES: readonly Upgrade[] = [describeReferrers];

/** In format 1 the row of a referrer may be empty, and a list had to read the manifest. */
async function* describeReferrers(kv: Kv): AsyncGenerator<KvWrite, void> {
  const view = new StoredView(kv);
  for await (const { key, value } of view.rows(keys.allReferrers())) {
    if (value.length > 0) continue;
    const digest = keys.digestPart(key, 2);
    const content = await view.get(keys.contentRow(digest));
    invariant(content !== undefined, "a referrer is listed only when its bytes are here");
    const { bytes, mediaType } = decodeContent(content);
    const row = referrerRowOf(parseManifest(bytes, mediaType), digest, bytes.length);
    yield { kind: "put", key, value: seal(key, encodeReferrer(row)) };
  }
}
