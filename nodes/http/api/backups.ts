/** A backup holds every repository and all accounts, so each of these routes is for administrators only. */
import { Type } from "typebox";
import { BackupSchema, CaughtUpSchema } from "../../../shared/api/backups.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { OCTET_STREAM } from "../../../shared/oci/media-types.ts";
import { spanBody } from "../oci/blobs.ts";
import { pathParam, type Route } from "../request/call.ts";
import { streamReply } from "../response/reply.ts";
import { apiRoute, rawApiRoute } from "./api-route.ts";

const HEADERS = { "Content-Type": OCTET_STREAM, "Cache-Control": "no-store" };

export const BACKUP_ROUTES: readonly Route[] = [
  apiRoute({
    method: "POST",
    path: "/backups",
    access: "manage",
    summary: "Begin a backup of this node, which removes no blob until the backup ends",
    response: BackupSchema,
    handle: async (_, { operations }) => await operations.backups.begin(),
  }),
  apiRoute({
    method: "PUT",
    path: "/backups/<id>",
    access: "manage",
    summary: "Renew a backup, which otherwise ends after five minutes",
    response: BackupSchema,
    handle: (call, { operations }) => operations.backups.renew(pathParam(call, "id")),
  }),
  apiRoute({
    method: "DELETE",
    path: "/backups/<id>",
    access: "manage",
    summary: "End a backup",
    response: Type.Object({}),
    handle: (call, { operations }) => {
      operations.backups.end(pathParam(call, "id"));
      return {};
    },
  }),
  apiRoute({
    method: "POST",
    path: "/backups/<id>/catch-up",
    access: "manage",
    summary: "Wait until this node has the changes that the other members have now",
    response: CaughtUpSchema,
    handle: async (call, { operations }) => ({
      behind: [...(await operations.backups.catchUp(pathParam(call, "id"), call.signal))],
    }),
  }),
  rawApiRoute({
    method: "GET",
    path: "/backups/<id>/metadata",
    access: "manage",
    summary: "All metadata of this node, as of one moment",
    contentType: OCTET_STREAM,
    handle: (call, { operations }) => {
      const dump = operations.backups.metadata(pathParam(call, "id"));
      return streamReply(HEADERS, () => dump);
    },
  }),
  rawApiRoute({
    method: "GET",
    path: "/backups/<id>/blobs/<digest>",
    access: "manage",
    summary: "A blob of any repository",
    contentType: OCTET_STREAM,
    handle: async (call, { operations }) => {
      const digest = parseDigest(pathParam(call, "digest"));
      const blob = await operations.backups.blob(pathParam(call, "id"), digest, call.signal);
      return { status: 200, headers: HEADERS, body: spanBody(blob, { start: 0, end: blob.size }) };
    },
  }),
];
