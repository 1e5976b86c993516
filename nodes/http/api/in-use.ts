import { IN_USE_API } from "../../../shared/api/in-use.ts";
import type { Viewer } from "../../registry/in-use/describe-in-use.ts";
import { parseListName } from "../../registry/in-use/manage-lists.ts";
import { type Call, type HandlerDeps, pathParam, type Route } from "../request/call.ts";
import { resolveImage } from "../request/parse-image.ts";
import { apiRoute, writeApiRoute } from "./api-route.ts";

const REPORT_BYTES_MAX = 8 * 1024 * 1024;

export const IN_USE_ROUTES: readonly Route[] = [
  apiRoute(IN_USE_API.lists, {
    access: "observe",
    summary: "The lists of images in use, or those that have one image",
    handle: async (call, deps) => {
      const { describeInUse } = deps.operations;
      const viewer = viewerOf(call, deps);
      if (call.query.image === undefined) return { lists: await describeInUse.all(viewer, call.signal) };
      const { repo, reference } = await resolveImage(call.query.image, call, deps);
      return { lists: await describeInUse.having(repo, reference, viewer) };
    },
  }),
  apiRoute(IN_USE_API.get, {
    access: "observe",
    summary: "A list of images in use, and which of them its region stores",
    handle: async (call, deps) =>
      await deps.operations.describeInUse.one(listOf(call), viewerOf(call, deps), call.signal),
  }),
  writeApiRoute(IN_USE_API.report, {
    access: "observe",
    summary: "Replaces a list of images in use; for its account and for administrators",
    bodyBytesMax: REPORT_BYTES_MAX,
    handle: async (call, deps) => {
      const { caller, host } = viewerOf(call, deps);
      const hosts = [host, call.headers.host ?? host] as const;
      return await deps.operations.reportInUse({ ...call.json, list: listOf(call), caller, hosts }, call.signal);
    },
  }),
  writeApiRoute(IN_USE_API.allow, {
    access: "manage",
    summary: "Names the account that may report a list",
    handle: async (call, { operations }) => {
      const [list, { account }] = [listOf(call), call.json];
      await operations.manageLists.allow(call.actor, list, account);
      return { list, account };
    },
  }),
  writeApiRoute(IN_USE_API.remove, {
    access: "manage",
    summary: "Removes a list, which releases its images",
    handle: async (call, { operations }) => {
      await operations.manageLists.remove(call.actor, listOf(call));
      return { removed: listOf(call) };
    },
  }),
];

export function viewerOf(
  { caller, headers }: Call,
  { sharedUrl, registryUrl }: HandlerDeps,
): Viewer & Pick<Call, "caller"> {
  const hostOf = (url: string | undefined): string | undefined => URL.parse(url ?? "")?.host;
  return { caller, host: hostOf(sharedUrl) ?? headers.host ?? hostOf(registryUrl) ?? "HOST" };
}

function listOf(call: Call): string {
  return parseListName(pathParam(call, "list"));
}
