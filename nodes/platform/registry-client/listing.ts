/** Reads lists that come in pages. Source: distribution-spec, "Listing Tags". */
import { setImmediate as nextTurn } from "node:timers/promises";
import { isJsonArray } from "../../../shared/encoding/json.ts";
import { type HttpResponse, protocolFailure, resolveLink } from "./http/message.ts";
import { readLists } from "./http/read-lists.ts";

const PAGE_ENTRIES = 1000;
/** A page whose length is a multiple of this may have been cut at the registry's own limit, so more may follow. */
const PAGE_SIZE_MULTIPLE = 10;
const NEXT_LINK = /<([^>]*)>[^<]*;\s*rel="?next"?/i;

/** @throws {RemoteError} unless the response has one of `statuses`. */
type Get = (url: URL, statuses: readonly number[]) => Promise<HttpResponse>;

/** Gives each entry of the list `field` to `read`, and returns the target of `Link: <…>; rel="next"`. */
export async function readPage(
  response: HttpResponse,
  field: string,
  read: (entry: unknown) => void,
): Promise<{ readonly next: URL | undefined; readonly name: unknown }> {
  const document = await readLists(response, new Map([[field, read]]));
  const list = document?.[field];
  // Go writes an empty list as null.
  if (list !== null && !isJsonArray(list)) throw protocolFailure(response.url, `the answer lists no ${field}`);
  const link = NEXT_LINK.exec(response.header("link") ?? "")?.[1];
  return { name: document?.["name"], next: link === undefined ? undefined : resolveLink(response, link) };
}

/** Yields every name once. `Link` is optional, so a page that may be full is not assumed to be the last. */
export async function* listNames(url: URL, field: string, get: Get): AsyncGenerator<string> {
  let response = await getFirstPage(url, get);
  const names = new Set<string>();
  const visited = new Set<string>();
  let usesLinks = false;
  let longestPage = 0;
  let repository: unknown;
  while (true) {
    const added: string[] = [];
    let length = 0;
    let last = "";
    const page = await readPage(response, field, (entry) => {
      length += 1;
      last = String(entry);
      if (names.has(last)) return;
      names.add(last);
      added.push(last);
    });
    repository ??= page.name;
    const namesRepository = page.name !== undefined && page.name !== null;
    if (namesRepository && page.name !== repository) {
      throw protocolFailure(url, "the list goes on with another repository");
    }
    for (let at = 0; at < added.length; at += PAGE_ENTRIES) {
      if (at > 0) await nextTurn();
      yield* added.slice(at, at + PAGE_ENTRIES);
    }

    if (page.next !== undefined) usesLinks = true;
    longestPage = Math.max(longestPage, length);
    const mayBeFull = !usesLinks && length === longestPage && isLikelyPageLimit(length);
    // A registry that repeats its page ignores `last`, and may send everything when it is given no `n`.
    const guessed = added.length === 0 ? url : pageUrl(url, last);
    const next = mayBeFull ? guessed : page.next;
    if (next === undefined) return;
    if (visited.has(next.href)) {
      if (usesLinks) throw protocolFailure(url, "the list's pagination loops");
      return;
    }
    visited.add(next.href);
    response = await get(next, [200, 400, 404, 405]);
    if (response.status === 200) continue;
    response.discard();
    // This page's URL was a guess, and some registries accept only their own cursors as `last`.
    if (!usesLinks && length !== PAGE_ENTRIES) return;
    throw protocolFailure(next, `the list of ${field} breaks off: its next page answers ${response.status}`);
  }
}

async function getFirstPage(url: URL, get: Get): Promise<HttpResponse> {
  const response = await get(pageUrl(url, undefined), [200, 400]);
  if (response.status === 200) return response;
  // distribution refuses a page size above its configured limit.
  response.discard();
  return await get(url, [200]);
}

function isLikelyPageLimit(length: number): boolean {
  return length > 0 && length <= PAGE_ENTRIES && length % PAGE_SIZE_MULTIPLE === 0;
}

function pageUrl(url: URL, last: string | undefined): URL {
  const cursor = last === undefined ? "" : `&last=${encodeURIComponent(last)}`;
  return new URL(`?n=${PAGE_ENTRIES}${cursor}`, url);
}
