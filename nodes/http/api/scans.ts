import { SCANS_API } from "../../../shared/api/scans.ts";
import { defined } from "../../../shared/defined.ts";
import { imageOf, type Route } from "../request/call.ts";
import { apiRoute } from "./api-route.ts";

export const SCAN_ROUTES: readonly Route[] = [
  apiRoute(SCANS_API.result, {
    access: "pull",
    summary: "The vulnerabilities of an image, and whether the security policy blocks it",
    image: ({ query }) => query.image,
    handle: async (call, { operations }) => {
      const { query, signal } = call;
      const { image, findings, minVersion } = query;
      const { repo, reference } = imageOf(call);
      if (minVersion !== undefined) await operations.awaitVersion({ token: minVersion, tag: undefined }, signal);
      const digest = await operations.pullManifest.resolve(repo, reference);
      return { image, ...(await operations.describeScan({ repo, digest }, findings !== "false", signal)) };
    },
  }),
  apiRoute(SCANS_API.again, {
    access: "push",
    summary: "Rescan the layers of an image; the last result stays in force meanwhile",
    image: ({ json }) => json.image,
    handle: async (call, { operations }) => {
      const { repo, reference } = imageOf(call);
      const digest = await operations.pullManifest.resolve(repo, reference);
      return { digest, ...defined({ version: await operations.requestScan({ repo, digest }) }) };
    },
  }),
];
