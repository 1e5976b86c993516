import { AUDIT_LOG, IMAGE_AUDIT_LOG } from "../../../shared/auth/account.ts";
import { bind } from "../../../shared/bind.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import type { Ports } from "../../ports/ports.ts";
import { AGE_CLOCK_SAVE_MS } from "../../storage/expiry/age-clock.ts";
import { buildIndexPage } from "../../storage/expiry/build-index.ts";
import { expireAuditLog } from "../../storage/expiry/expire-audit-log.ts";
import { expireHistories, HISTORY_EXPIRY } from "../../storage/expiry/expire-histories.ts";
import { Expiry, type ExpiryDeps } from "./expiry.ts";

type ExpiryWorkersDeps = ExpiryDeps & Pick<Ports, "kv"> & { readonly config: Pick<NodeConfig, "history"> };

/** Adds the workers that expire histories and the audit log, index non-deleted images, and save the age clock. */
export async function addExpiryWorkers(deps: ExpiryWorkersDeps): Promise<void> {
  const { metadata, kv, workers, config, ageClock } = deps;
  workers.every(AGE_CLOCK_SAVE_MS, {
    name: "age-clock",
    startDelayMs: AGE_CLOCK_SAVE_MS,
    work: async () => await ageClock.save(),
  });
  workers.add({
    name: "undeleted-index",
    work: async () => ((await buildIndexPage(metadata, kv)) ? "busy" : "done"),
    waitForWork: async () => {},
  });
  const tables = [
    { name: HISTORY_EXPIRY, ageMs: config.history.deletedTagsMs, expirePage: expireHistories },
    { name: "audit-log-expiry", ageMs: config.history.auditLogMs, expirePage: bind(expireAuditLog, AUDIT_LOG) },
    { name: "image-audit-expiry", ageMs: config.history.auditLogMs, expirePage: bind(expireAuditLog, IMAGE_AUDIT_LOG) },
  ];
  for (const { ageMs, ...table } of tables) if (ageMs !== undefined) await Expiry.add(deps, { ...table, ageMs });
}
