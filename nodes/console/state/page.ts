export type Page<Item> = { readonly shown: readonly Item[]; readonly next: string | undefined };

/** Paginates a list that the API returns whole. `last` and `next` are offsets. */
export function pageOf<Item>(items: readonly Item[], last: string, size: number): Page<Item> {
  const start = /^\d+$/.test(last) ? Number(last) : 0;
  const end = start + size;
  return { shown: items.slice(start, end), next: end < items.length ? String(end) : undefined };
}
