/**
 * Links a blob to its repository when a peer *offers* it, that is, announces that a client has uploaded it there. The
 * client can then push the manifest here, even if that peer has died. Only an offer for this very repository makes a
 * link: the mere presence of the bytes gives a client no access to them.
 *
 * The link is local and makes no op, so it does not restore a blob that was deleted meanwhile. It may precede the
 * bytes. Like an upload, it pins the blob, and garbage collection drops it when the pin ends unless a manifest follows.
 */
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import { OFFERS_PER_CALL_MAX } from "../../../shared/limits.ts";
import type { StoredBlobOffer } from "../../ports/offers.ts";
import type { Pins } from "../blobs/pins.ts";
import { purgeNoticedAt } from "../gc/purge-notice.ts";
import type { Metadata } from "../metadata/metadata.ts";
import * as keys from "../schema/keys.ts";

type Link = Pick<StoredBlobOffer, "repo" | "digest">;

export class OfferedLinks {
  readonly #metadata: Pick<Metadata, "self" | "transact">;
  readonly #pins: Pick<Pins, "pinIn">;
  #queued: Link[] = [];

  constructor(metadata: Pick<Metadata, "self" | "transact">, pins: Pick<Pins, "pinIn">) {
    this.#metadata = metadata;
    this.#pins = pins;
  }

  /** Queued links share one transaction. When the queue is full, the link is dropped. */
  async add({ repo, digest }: Link): Promise<void> {
    const links = this.#queued;
    if (links.length >= OFFERS_PER_CALL_MAX) return;
    links.push({ repo, digest });
    if (links.length > 1) return;
    const closeBatch = (): void => {
      if (this.#queued === links) this.#queued = [];
    };
    try {
      await this.#metadata.transact(this.#metadata.self.node, async (transaction) => {
        closeBatch();
        for (const link of links) {
          if ((await purgeNoticedAt(transaction.view, link.digest)) !== undefined) continue;
          transaction.putLocal(keys.BLOB_LINKS.row(link.repo, link.digest), NO_BYTES);
          this.#pins.pinIn(transaction, link.digest);
        }
      });
    } finally {
      closeBatch();
    }
  }
}
