import type { Page } from "../../storage/reader/lists.ts";

export type ListPage<Entry> = {
  readonly entries: readonly Entry[];
  /** Whether more entries follow. Only then does the client get a link, even if the page is exactly full. */
  readonly hasMore: boolean;
};

/** Reads one entry more than the page holds, to learn whether more follow. A page of 0 entries never says so. */
export async function pageOf<Entry>(
  page: Page,
  read: (page: Page) => Promise<readonly Entry[]>,
): Promise<ListPage<Entry>> {
  if (page.limit === 0) return { entries: [], hasMore: false };
  const entries = await read({ ...page, limit: page.limit + 1 });
  return { entries: entries.slice(0, page.limit), hasMore: entries.length > page.limit };
}

/** Entries read at a time once some have been left out. */
const FILTER_BATCH = 1_000;

type Filter<Entry> = { readonly isShown: (entry: Entry) => boolean; readonly cursorOf: (entry: Entry) => string };

/** Filters before it cuts the page: a short page, or a link after a hidden entry, would show that something is hidden. */
export async function filteredPageOf<Entry>(
  page: Page,
  read: (page: Page) => Promise<readonly Entry[]>,
  { isShown, cursorOf }: Filter<Entry>,
): Promise<ListPage<Entry>> {
  return await pageOf(page, async (wanted) => {
    const shown: Entry[] = [];
    for (let next = wanted; ; ) {
      const batch = await read(next);
      for (const entry of batch) if (isShown(entry)) shown.push(entry);
      const last = batch[next.limit - 1];
      if (last === undefined || shown.length >= wanted.limit) return shown;
      next = { after: cursorOf(last), limit: FILTER_BATCH };
    }
  });
}
