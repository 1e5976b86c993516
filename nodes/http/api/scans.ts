import { SCANS_API } from "../../../shared/api/scans.ts";
import type { Route } from "../request/call.ts";
import { parseImage } from "../request/parse-image.ts";
import { apiRoute } from "./api-route.ts";

export const SCAN_ROUTES: readonly Route[] = [
  apiRoute(SCANS_API.result, {
    access: "pull",
    summary: "The vulnerabilities of an image, and whether the security policy blocks it",
    repository: ({ query }) => parseImage(query.image).repo,
    handle: async ({ query: { image, findings }, signal }, { operations }) => {
      const { repo, reference } = parseImage(image);
      const digest = await operations.pullManifest.resolve(repo, reference);
      return { image, ...(await operations.describeScan.run({ repo, digest }, findings !== "false", signal)) };
    },
  }),
];
