/** Reads the push and pull times of tags, which only Meridian's API provides. */
import { REPOSITORIES_API, type TagsJson } from "../../../shared/api/repositories.ts";
import type { Repository } from "../../platform/registry-client/referrers.ts";
import { ManagementClient } from "./management-client.ts";

/** Fetches and merges all pages. */
export async function readTagStates(
  { client, repo }: Repository,
  signal: AbortSignal,
): Promise<Omit<TagsJson, "next">> {
  const api = new ManagementClient(client.base, client.http);
  const params = { name: repo };
  let page = await api.request(REPOSITORIES_API.tags, { params, query: {} }, signal);
  let all = page;
  while (page.next !== undefined) {
    page = await api.request(REPOSITORIES_API.tags, { params, query: { last: page.next } }, signal);
    all = { ...all, ...page, tags: all.tags.concat(page.tags) };
  }
  return all;
}
