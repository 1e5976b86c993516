import { IMAGES_API } from "../../../shared/api/images.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Call, pathParam, type Route } from "../request/call.ts";
import { type PageRequest, parsePage } from "../request/page.ts";
import { parseImage } from "../request/parse-image.ts";
import { authorJson, defined } from "../response/json-fields.ts";
import { apiRoute } from "./api-route.ts";
import { lastPullJson, pullCoverageJson } from "./last-pulls.ts";
import { replicationJson } from "./replication.ts";

/** Small, because each image on a page costs a call to every node. */
const PAGE_ENTRIES = 25;

export const IMAGE_ROUTES: readonly Route[] = [
  apiRoute(IMAGES_API.search, {
    access: "catalog",
    summary: "Repositories by parts of their names",
    isScan: true,
    handle: async (call, { operations }) => {
      const { entries, hasMore } = await operations.search.repositories(
        call.query.text ?? "",
        pageOf(call),
        call.caller,
      );
      return { repositories: [...entries], ...defined({ next: hasMore ? entries.at(-1)?.name : undefined }) };
    },
  }),
  apiRoute(IMAGES_API.list, {
    access: "pull",
    summary: "Tags by parts of their names, with size, platforms and the level in each region",
    handle: async (call, { operations: { search, inspectImage, clusterView, listTagStates }, scans }) => {
      const { query, signal } = call;
      const repo = parseRepositoryName(pathParam(call, "name"));
      // Only the scan is queued: other scans must not wait for this request's peers.
      const { entries, hasMore } = await scans.run(
        repo,
        async () => await search.tags(repo, query.text ?? "", pageOf(call)),
      );
      const rows = entries.map(async (tag) => {
        const [found, replication] = await Promise.all([
          inspectImage.summary(repo, tag, signal),
          clusterView.replication(repo, { kind: "tag", tag }, signal),
        ]);
        if (found === undefined) return [];
        const { version, ...summary } = found;
        const { regions } = replicationJson(tag, replication);
        const sizeBytes = Math.max(0, ...regions.map(({ bytesTotal }) => bytesTotal));
        return [{ tag, ...summary, ...authorJson(version.hlc, version.author), sizeBytes, regions }];
      });
      const images = (await Promise.all(rows)).flat();
      const pulls = await listTagStates.lastPulls(repo, images, signal);
      return {
        images: images.map((image) => ({ ...image, ...lastPullJson(pulls, image) })),
        ...pullCoverageJson(pulls),
        ...defined({ next: hasMore ? entries.at(-1) : undefined }),
      };
    },
  }),
  apiRoute(IMAGES_API.details, {
    access: "pull",
    summary: "Layers, platforms, labels and attachments of an image",
    repository: ({ query }) => parseImage(query.image).repo,
    handle: async ({ query, caller, signal }, { operations }) => {
      const { repo, reference } = parseImage(query.image);
      const { version, ...details } = await operations.inspectImage.details(repo, reference, signal);
      return { ...details, ...authorJson(version.hlc, version.author), mayPush: caller.may("push", repo) };
    },
  }),
];

function pageOf({ target }: Call): PageRequest {
  const { after, limit } = parsePage(target.query, PAGE_ENTRIES);
  return { after, limit: Math.min(limit, PAGE_ENTRIES) };
}
