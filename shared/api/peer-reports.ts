/** Reads the parts of a node's report that travel as JSON. A text that does not fit its schema gives `undefined`. */
import { Type } from "typebox";
import { Check } from "typebox/schema";
import { tryParseJson } from "../encoding/try-parse-json.ts";
import { type AlertJson, AlertSchema, type CertificateJson, CertificateSchema } from "./cluster.ts";
import { type SyncReport, SyncReportsSchema } from "./sync.ts";
import { type UpstreamReport, UpstreamReportsSchema } from "./upstreams.ts";
import { type WebhookReport, WebhookReportsSchema } from "./webhooks.ts";

const CERTIFICATES = Type.Array(CertificateSchema);

export function parseUpstreamReports(json: string): readonly UpstreamReport[] | undefined {
  const reports = tryParseJson(Buffer.from(json));
  return Check(UpstreamReportsSchema, reports) ? reports : undefined;
}

export function parseSyncReports(json: string): readonly SyncReport[] | undefined {
  const reports = tryParseJson(Buffer.from(json));
  return Check(SyncReportsSchema, reports) ? reports : undefined;
}

export function parseAlerts(json: string): readonly AlertJson[] | undefined {
  const alerts = tryParseJson(Buffer.from(json));
  return Check(Type.Array(AlertSchema), alerts) ? alerts : undefined;
}

export function parseCertificates(json: string): readonly CertificateJson[] | undefined {
  const certificates = tryParseJson(Buffer.from(json));
  return Check(CERTIFICATES, certificates) ? certificates : undefined;
}

export function parseWebhookReports(json: string): readonly WebhookReport[] | undefined {
  const reports = tryParseJson(Buffer.from(json));
  return Check(WebhookReportsSchema, reports) ? reports : undefined;
}
