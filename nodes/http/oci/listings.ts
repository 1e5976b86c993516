import { PAGE_ENTRIES_DEFAULT, PAGE_ENTRIES_MAX } from "../../../shared/limits.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import { parseRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";
import type { Referrer } from "../../storage/reader/lists.ts";
import { type Call, type HandlerDeps, pathParam } from "../request/call.ts";
import { stalenessHeaders } from "../request/meridian-headers.ts";
import { linkToNext, parsePage } from "../request/page.ts";
import { bytesReply, type Headers, jsonReply, type Reply, withHeaders, withWarning } from "../response/reply.ts";
import { replyToError } from "../response/reply-error.ts";
import { isManagementLookup } from "./read-purpose.ts";

type Listing = { readonly reply: Reply; readonly warning: string | undefined };

/** Answers `GET /v2/`: the status alone says that this registry implements the specification. */
export function ping(): Reply {
  return jsonReply(200, {});
}

export async function getTags(call: Call, deps: HandlerDeps): Promise<Reply> {
  return await withStaleness(listTags, call, deps);
}

export async function getReferrers(call: Call, deps: HandlerDeps): Promise<Reply> {
  return await withStaleness(listReferrers, call, deps);
}

/** Adds staleness headers, also to a 404: "no such repository" can be as stale as a list. */
async function withStaleness(list: typeof listTags, call: Call, deps: HandlerDeps): Promise<Reply> {
  const repo = parseRepositoryName(pathParam(call, "name"));
  const headers = stalenessHeaders(await deps.operations.awaitFreshness.stalenessMs({ tag: undefined, listOf: repo }));
  try {
    const { reply, warning } = await list(repo, call, deps);
    return withWarning(withHeaders(reply, headers), warning);
  } catch (error) {
    if (!(error instanceof RegistryError) || error.code !== "NAME_UNKNOWN") throw error;
    return withHeaders(replyToError(error), headers);
  }
}

/** Without `n` a page has the maximum length, because many clients read only the first one. */
async function listTags(repo: RepositoryName, call: Call, { operations }: HandlerDeps): Promise<Listing> {
  const page = parsePage(call.target.query, PAGE_ENTRIES_MAX);
  const { entries, hasMore, warning } = await operations.listTags(repo, page, isManagementLookup(call));
  const link = nextPageLink(`/v2/${repo}/tags/list`, page.limit, hasMore ? entries.at(-1) : undefined);
  return { reply: jsonReply(200, { name: repo, tags: entries }, link), warning };
}

export async function getCatalog(call: Call, { operations }: HandlerDeps): Promise<Reply> {
  const page = parsePage(call.target.query, PAGE_ENTRIES_DEFAULT);
  const { entries, hasMore } = await operations.listRepositories(page, call.caller);
  const link = nextPageLink("/v2/_catalog", page.limit, hasMore ? entries.at(-1) : undefined);
  return jsonReply(200, { repositories: entries }, link);
}

/**
 * Multiple `artifactType` parameters are ORed, as containerd expects. Without `n`, a page is limited only by its size
 * in bytes, because containerd and go-containerregistry read only the first page.
 */
async function listReferrers(repo: RepositoryName, call: Call, { operations }: HandlerDeps): Promise<Listing> {
  const subject = parseDigest(pathParam(call, "digest"));
  const { query } = call.target;
  const artifactTypes = query.all("artifactType").filter((type) => type !== "");
  const { limit, after } = parsePage(query, undefined);
  const { entries, continuesAfter, warning } = await operations.listReferrers({
    repo,
    subject,
    artifactTypes,
    after,
    limit,
    isCacheOnly: isManagementLookup(call),
  });

  const filters = artifactTypes.map((type) => ["artifactType", type] as const);
  const headers = {
    ...(artifactTypes.length > 0 ? { "OCI-Filters-Applied": "artifactType" } : {}),
    ...nextPageLink(`/v2/${repo}/referrers/${subject}`, limit, continuesAfter, filters),
  };
  return { reply: bytesReply(200, { ...headers, "Content-Type": OCI_IMAGE_INDEX }, encodeIndex(entries)), warning };
}

/** Builds an OCI index by concatenation, because the descriptors are already encoded as JSON. */
function encodeIndex(referrers: readonly Referrer[]): Uint8Array {
  const comma = Buffer.from(",");
  const parts: Uint8Array[] = [Buffer.from(`{"schemaVersion":2,"mediaType":"${OCI_IMAGE_INDEX}","manifests":[`)];
  for (const { descriptor } of referrers) {
    if (parts.length > 1) parts.push(comma);
    parts.push(descriptor);
  }
  return Buffer.concat([...parts, Buffer.from("]}")]);
}

/** Lists the extensions of the API. Source: distribution-spec, extensions/_oci.md. */
export function discover(): Reply {
  return jsonReply(200, {
    extensions: [
      {
        name: "_oci",
        description: "Discovery of extensions",
        url: "https://github.com/opencontainers/distribution-spec/blob/main/extensions/_oci.md",
        endpoints: ["_oci/ext/discover"],
      },
    ],
  });
}

function nextPageLink(
  path: string,
  limit: number | undefined,
  last: string | undefined,
  extra: readonly (readonly [string, string])[] = [],
): Headers {
  return last === undefined ? {} : { Link: linkToNext(path, { limit, last }, extra) };
}
