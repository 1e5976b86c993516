import { TAGS_API } from "../../../shared/api/tags.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { Route } from "../request/call.ts";
import { pathParam } from "../request/call.ts";
import { defined } from "../response/json-fields.ts";
import { apiRoute } from "./api-route.ts";

export const TAG_ROUTES: readonly Route[] = [
  apiRoute(TAGS_API.rollback, {
    access: "push",
    summary: "Point a tag back at an earlier manifest, or restore a deleted tag",
    handle: async (call, { operations }) => {
      const { json, actor, signal } = call;
      const repo = parseRepositoryName(pathParam(call, "name"));
      const tag = parseTag(pathParam(call, "tag"));
      const to = json.to === undefined ? undefined : parseDigest(json.to);
      const { from, digest, degraded } = await operations.rollbackTag.run({ repo, tag, to, actor }, signal);
      return { name: repo, tag, to: digest, ...defined({ from, warning: degraded }) };
    },
  }),
  apiRoute(TAGS_API.ofManifest, {
    access: "pull",
    summary: "The tags that point to a manifest",
    handle: async (call, { operations }) => {
      const repo = parseRepositoryName(pathParam(call, "name"));
      return { tags: [...(await operations.manifestTags.tagsAt(repo, parseDigest(pathParam(call, "digest"))))] };
    },
  }),
];
