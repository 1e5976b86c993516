/** The records name every grant and member of a file, so seeing them needs `view` on `**`, and changing them `admin`. */
import { ACCESS_FILES_API, splitRecord } from "../../../../shared/api/access-files.ts";
import type { Route } from "../../request/call.ts";
import { apiRoute, writeApiRoute } from "../api-route.ts";

export const ACCESS_FILE_ROUTES: readonly Route[] = [
  apiRoute(ACCESS_FILES_API.list, {
    access: "view-cluster",
    summary: "What each applied access file has listed",
    handle: async (_call, { operations: { accessRecords } }) => ({
      files: (await accessRecords.list()).map(splitRecord),
      renames: await accessRecords.listRenames(),
    }),
  }),
  writeApiRoute(ACCESS_FILES_API.record, {
    access: "manage",
    summary: "Records what an access file lists, and what it no longer does; grants nothing",
    handle: async ({ json, actor }, { operations }) => {
      await operations.accessRecords.update(actor, json);
      return { name: json.name };
    },
  }),
  apiRoute(ACCESS_FILES_API.listRobots, {
    access: "view-cluster",
    summary: "The robots that each applied access file declares",
    handle: async (_call, { operations }) => ({ robots: await operations.listRobotRecords() }),
  }),
  writeApiRoute(ACCESS_FILES_API.recordRobots, {
    access: "manage",
    summary: "Records which robots an access file declares; adds and removes none",
    handle: async ({ json, actor }, { operations }) => {
      await operations.updateRobotRecords(actor, json);
      return { name: json.name };
    },
  }),
];
