import { DELETED_API } from "../../../shared/api/deleted.ts";
import type { BodyOf } from "../../../shared/api/endpoint.ts";
import { defined } from "../../../shared/defined.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName, parseTag, type Reference } from "../../../shared/oci/reference.ts";
import { upstreamPrefixOf } from "../../registry/policy/upstream-prefixes.ts";
import type { Undeleted } from "../../registry/undelete/restore-image.ts";
import { pathParam, type Route } from "../request/call.ts";
import { parsePage } from "../request/page.ts";
import { authorJson } from "../response/json-fields.ts";
import { apiRoute, writeApiRoute } from "./api-route.ts";
import { canPush, refusalOf } from "./write-refusals.ts";

/** Pages are small, because each listed image may cost a call to the peers. */
const PAGE_IMAGES_DEFAULT = 50;

export const DELETED_ROUTES: readonly Route[] = [
  apiRoute(DELETED_API.list, {
    access: "list",
    summary: "Deleted images and tags that can be restored",
    isScan: true,
    handle: async (call, { operations }) => {
      const name = parseRepositoryName(pathParam(call, "name"));
      const page = parsePage(call.target.query, PAGE_IMAGES_DEFAULT);
      const { entries, next, unreachable } = await operations.listDeleted(name, page, call.signal);
      const images = entries.map(
        ({ digest, restorable, skippedTags, earlierTags, isDeleted, subject, hlc, author }) => ({
          digest,
          tags: restorable.map(({ tag }) => tag),
          skippedTags: [...skippedTags],
          earlierTags: [...earlierTags],
          exists: !isDeleted,
          ...defined({ subject }),
          ...authorJson(hlc, author),
        }),
      );
      const mayUndelete = (await refusalOf(call, operations, { access: "push", repo: name })) === undefined;
      const mayUndeleteAll = await canPush(call, operations, name);
      const silent = unreachable.length === 0 || !call.caller.mayObserve() ? {} : { unreachable: [...unreachable] };
      return { name, images, mayUndelete, mayUndeleteAll, ...silent, ...defined({ next }) };
    },
  }),
  writeApiRoute(DELETED_API.undelete, {
    access: "push",
    summary: "Restore a deleted image, or a deleted repository",
    handle: async (call, { operations }) => {
      const { json, actor, signal } = call;
      const repo = parseRepositoryName(pathParam(call, "name"));
      const reference = json.reference === undefined ? undefined : parseReference(json.reference);
      const undone = undoneDeleteOf(reference, json);
      if (reference !== undefined) {
        const image = await (undone === undefined
          ? operations.undelete({ repo, reference, actor }, signal)
          : operations.undoDelete({ ...undone, repo, actor }, signal));
        return { name: repo, images: [undeletedJson(image)], failed: [] };
      }
      const { images, failed, next } = await operations.undeleteRepository({ repo, after: json.last, actor }, signal);
      return { name: repo, images: images.map(undeletedJson), failed: [...failed], ...defined({ next }) };
    },
  }),
  writeApiRoute(DELETED_API.deleteRepository, {
    access: "delete",
    summary: "Delete every manifest and tag of a repository",
    handle: async (call, { operations }) => {
      const repo = parseRepositoryName(pathParam(call, "name"));
      const request = {
        repo,
        actor: call.actor,
        isDryRun: call.query.dryRun !== undefined,
        force: call.query.force !== undefined,
      };
      const isCache = upstreamPrefixOf(operations.policy.current(), repo) !== undefined;
      return { name: repo, ...(await operations.deleteRepository(request, call.signal)), ...(isCache && { isCache }) };
    },
  }),
];

/** Returns the delete that the request is to undo, if it names one. */
function undoneDeleteOf(reference: Reference | undefined, { digest, tags }: BodyOf<typeof DELETED_API.undelete>) {
  if (digest === undefined && tags === undefined) return undefined;
  if (reference?.kind === "tag" && digest !== undefined && tags === undefined) {
    return { tag: reference.tag, digest: parseDigest(digest) };
  }
  if (reference?.kind === "digest" && digest === undefined && tags !== undefined) {
    return { digest: reference.digest, tags: tags.map(parseTag) };
  }
  const message = "digest goes with a reference that is a tag, and tags with one that is a digest";
  throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message });
}

function undeletedJson({ digest, tags, skippedTags, manifests, blobs, warnings }: Undeleted) {
  return {
    digest,
    tags: tags.map(({ tag }) => tag),
    skippedTags: [...skippedTags],
    manifests: manifests.length,
    blobs: blobs.length,
    warnings: [...warnings],
  };
}
