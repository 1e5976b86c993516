import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import { listOf, optionalText, text } from "./fields.ts";

/** A running backup expires unless it is renewed within this time. */
export const BACKUP_LEASE_MS = 5 * 60 * 1000;

export const BackupSchema = Type.Object({
  id: Type.String(),
  cluster: Type.String(),
  node: Type.String(),
  version: text("The version of Meridian that the node runs."),
  dataFormat: Type.Integer({ minimum: 1, description: "Format version of its metadata store." }),
  position: optionalText(
    "Names the metadata's state when the backup began. A later backup may ask for a patch since it.",
  ),
  peerTls: Type.Optional(
    Type.Object(
      { certificate: Type.String(), ca: Type.String() },
      { description: "Its peer certificate and the CAs that it trusts, in PEM format." },
    ),
  ),
});
export type BackupJson = Static<typeof BackupSchema>;

export const CaughtUpSchema = Type.Object({
  behind: listOf(Type.String(), "Nodes that may have changes which this one still lacks."),
});

const PatchQuerySchema = Type.Object({ since: text("The `position` of the backup whose metadata is to be patched.") });

export const BACKUPS_API = defineEndpoints("backups", {
  begin: { method: "POST", path: "/backups", response: BackupSchema },
  renew: { method: "PUT", path: "/backups/<id>", response: BackupSchema },
  end: { method: "DELETE", path: "/backups/<id>", response: Type.Object({}) },
  catchUp: { method: "POST", path: "/backups/<id>/catch-up", response: CaughtUpSchema },
  metadata: { method: "GET", path: "/backups/<id>/metadata" },
  patch: { method: "GET", path: "/backups/<id>/patch", query: PatchQuerySchema },
  blob: { method: "GET", path: "/backups/<id>/blobs/<digest>" },
});
