/**
 * Links an offered blob to its repository, as the node that a client gave it to has done. The manifest may then come here
 * although that node has died. Only an offer for this very repository makes a link: that the bytes are here gives a client no
 * claim to them.
 *
 * The link is local and makes no op, so it does not bring back a blob that was deleted meanwhile. It may precede the bytes,
 * and garbage collection drops it unless a manifest follows.
 */
import { NO_BYTES } from "../../../shared/encoding/bytes.ts";
import { OFFERS_PER_CALL_MAX } from "../../../shared/limits.ts";
import type { BlobOffer } from "../../ports/offers.ts";
import { purgeNoticedAt } from "../gc/purge-notice.ts";
import type { Metadata } from "../metadata/metadata.ts";
import * as keys from "../schema/keys.ts";

type Link = Pick<BlobOffer, "repo" | "digest">;

export class OfferedLinks {
  readonly #metadata: Pick<Metadata, "self" | "transact">;
  #waiting: Link[] = [];

  constructor(metadata: Pick<Metadata, "self" | "transact">) {
    this.#metadata = metadata;
  }

  /** Links share a transaction with those that wait already. A node that falls behind drops them. */
  async add({ repo, digest }: Link): Promise<void> {
    const links = this.#waiting;
    if (links.length >= OFFERS_PER_CALL_MAX || links.push({ repo, digest }) > 1) return;
    const close = (): void => {
      if (this.#waiting === links) this.#waiting = [];
    };
    try {
      await this.#metadata.transact(this.#metadata.self.node, async (transaction) => {
        close();
        for (const link of links) {
          if ((await purgeNoticedAt(transaction.view, link.digest)) !== undefined) continue;
          transaction.putLocal(keys.blobLinkRow(link.repo, link.digest), NO_BYTES);
        }
      });
    } finally {
      close();
    }
  }
}
