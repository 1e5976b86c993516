/** The replicated record of who changed accounts, rights, the policy and members. It is kept while accounts are on. */

import { AUDIT_LOG, type AuditEntry } from "../../../shared/auth/account.ts";
import type { Version } from "../../../shared/crdt/register.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Page } from "../../storage/reader/lists.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import type { Enforcement } from "./enforcement.ts";

export type AuditRecord = AuditEntry & Pick<Version, "hlc" | "author"> & { readonly id: string };

type Deps = Pick<Ports, "clock" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly enforcement: Pick<Enforcement, "phase">;
};

export class AuditLog {
  readonly #deps: Deps;
  readonly #unwritten: { readonly actor: string; readonly entry: AuditEntry }[] = [];
  #sequence = 0;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /** Records a change in the transaction that makes it. */
  async append(transaction: Transaction, entry: AuditEntry): Promise<void> {
    const { clock, metadata, enforcement } = this.#deps;
    if (enforcement.phase === "off") return;
    this.#sequence += 1;
    const { origin, boot } = metadata.self;
    const id = [sortable(Math.floor(clock.wallMs())), origin, boot, sortable(this.#sequence)].join("-");
    await transaction.putDocument(AUDIT_LOG, id, entry);
  }

  /** Records a change that has no transaction. An eviction must work while writes are held, so then the entry waits. */
  async record(actor: string, entry: AuditEntry): Promise<void> {
    const { metadata, enforcement, telemetry } = this.#deps;
    if (enforcement.phase === "off") return;
    try {
      await metadata.transact(actor, async (transaction) => {
        await transaction.useReserve();
        await this.append(transaction, entry);
      });
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      telemetry.log("warn", "an audit entry waits until this node can write", { actor, ...entry });
      this.#unwritten.push({ actor, entry });
    }
  }

  async retry(): Promise<void> {
    const { metadata } = this.#deps;
    if (!metadata.writeGate.isFree || metadata.fenceReason() !== undefined) return;
    for (const { actor, entry } of this.#unwritten.splice(0)) await this.record(actor, entry);
  }

  /** Newest first. */
  async list({ after, limit }: Page): Promise<readonly AuditRecord[]> {
    const records: AuditRecord[] = [];
    for await (const {
      name,
      versions: [version],
    } of this.#deps.metadata.reader.documents(AUDIT_LOG, { after, reverse: true })) {
      if (version?.value !== undefined) {
        records.push({ ...version.value, id: name, hlc: version.hlc, author: version.author });
      }
      if (records.length >= limit) break;
    }
    return records;
  }
}

function sortable(count: number): string {
  return count.toString(36).padStart(9, "0");
}
