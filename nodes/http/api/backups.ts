/** A backup holds every repository and all accounts, so each of these routes is for administrators only. */
import { BACKUPS_API } from "../../../shared/api/backups.ts";
import { formatContentRange, parseRange } from "../../../shared/oci/byte-range.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { OCTET_STREAM } from "../../../shared/oci/media-types.ts";
import { spanBody } from "../oci/blobs.ts";
import { headerOf, pathParam, type Route } from "../request/call.ts";
import { streamReply } from "../response/reply.ts";
import { apiRoute, rawApiRoute } from "./api-route.ts";

const HEADERS = { "Content-Type": OCTET_STREAM, "Cache-Control": "no-store" };

export const BACKUP_ROUTES: readonly Route[] = [
  apiRoute(BACKUPS_API.begin, {
    access: "manage",
    summary: "Begin a backup of this node, which removes no blob until the backup ends",
    handle: async ({ actor, source }, { operations }) => {
      operations.residency.expectMayBackUp(source);
      const backup = await operations.backups.begin();
      await operations.accounts.auditLog.recordRead(actor, { action: "backup.start", subject: backup.node });
      return backup;
    },
  }),
  apiRoute(BACKUPS_API.renew, {
    access: "manage",
    summary: "Renew a backup, which otherwise ends after five minutes",
    handle: (call, { operations }) => operations.backups.renew(pathParam(call, "id")),
  }),
  apiRoute(BACKUPS_API.end, {
    access: "manage",
    summary: "End a backup",
    handle: (call, { operations }) => {
      operations.backups.end(pathParam(call, "id"));
      return {};
    },
  }),
  apiRoute(BACKUPS_API.catchUp, {
    access: "manage",
    summary: "Wait until this node has the changes that the other members have now",
    handle: async (call, { operations }) => ({
      behind: [...(await operations.backups.catchUp(pathParam(call, "id"), call.signal))],
    }),
  }),
  rawApiRoute(BACKUPS_API.metadata, {
    access: "manage",
    summary: "A consistent snapshot of this node's metadata",
    contentType: OCTET_STREAM,
    handle: async (call, { operations }) => {
      operations.residency.expectMayBackUp(call.source);
      const dump = await operations.backups.metadata(pathParam(call, "id"), call.signal);
      return streamReply(HEADERS, () => dump);
    },
  }),
  rawApiRoute(BACKUPS_API.patch, {
    access: "manage",
    summary: "What has changed in this node's metadata since an earlier backup; 404 if the node cannot tell",
    contentType: OCTET_STREAM,
    handle: async (call, { operations }) => {
      operations.residency.expectMayBackUp(call.source);
      const patch = await operations.backups.patch(pathParam(call, "id"), call.query.since, call.signal);
      return streamReply(HEADERS, () => patch);
    },
  }),
  rawApiRoute(BACKUPS_API.blob, {
    access: "manage",
    summary: "A blob of any repository, or one range of it",
    contentType: OCTET_STREAM,
    handle: async (call, { operations }) => {
      operations.residency.expectMayBackUp(call.source);
      const digest = parseDigest(pathParam(call, "digest"));
      const blob = await operations.backups.blob(pathParam(call, "id"), digest, call.signal);
      const requested = parseRange(headerOf(call, "range"), blob.size);
      const [span, ...others] = requested.kind === "partial" ? requested.spans : [];
      if (span === undefined || others.length > 0) {
        return { status: 200, headers: HEADERS, body: spanBody(blob, { start: 0, end: blob.size }) };
      }
      const headers = { ...HEADERS, "Content-Range": formatContentRange(span, blob.size) };
      return { status: 206, headers, body: spanBody(blob, span) };
    },
  }),
];
