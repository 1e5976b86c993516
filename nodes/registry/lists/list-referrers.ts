import { REFERRERS_PAGE_BYTES_MAX, REFERRERS_SKIPPED_BYTES_MAX } from "../../../shared/limits.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Lists, Referrer } from "../../storage/reader/lists.ts";

export type ListReferrersRequest = {
  readonly repo: RepositoryName;
  readonly subject: Digest;
  /** Descriptors of any of these types; all when empty. */
  readonly artifactTypes: readonly string[];
  readonly after: string | undefined;
  /** At most this many; `undefined` lets the size of the page alone decide. */
  readonly limit: number | undefined;
};

export type ReferrersPage = {
  readonly entries: readonly Referrer[];
  /** The `after` of the next page; `undefined` when this is the last. */
  readonly continuesAfter: Digest | undefined;
};

/** Room for the JSON around the descriptors. */
const ENVELOPE_BYTES = 4_096;

/**
 * Lists what refers to a manifest, in byte order of digests. Several clients read only the first page, so a page ends
 * only where the next descriptor would make it longer than they accept.
 * Source: distribution-spec, "Listing Referrers".
 */
export class ListReferrers {
  readonly #lists: Pick<Lists, "referrers">;

  constructor({ lists }: { readonly lists: Pick<Lists, "referrers"> }) {
    this.#lists = lists;
  }

  /** Neither the repository nor the subject need exist: then the list is empty. */
  async run({ repo, subject, artifactTypes, after, limit }: ListReferrersRequest): Promise<ReferrersPage> {
    const entries: Referrer[] = [];
    if (limit === 0) return { entries, continuesAfter: undefined };
    let bytes = ENVELOPE_BYTES;
    let skippedBytes = 0;
    for await (const group of this.#lists.referrers(repo, subject, after)) {
      for (const referrer of group) {
        if (artifactTypes.length > 0 && !artifactTypes.includes(referrer.artifactType)) {
          skippedBytes += referrer.descriptor.length;
          if (skippedBytes > REFERRERS_SKIPPED_BYTES_MAX) return { entries, continuesAfter: referrer.digest };
          continue;
        }
        bytes += referrer.descriptor.length + 1;
        const isFull = entries.length === limit || (entries.length > 0 && bytes > REFERRERS_PAGE_BYTES_MAX);
        if (isFull) return { entries, continuesAfter: entries.at(-1)?.digest };
        entries.push(referrer);
      }
    }
    return { entries, continuesAfter: undefined };
  }
}
