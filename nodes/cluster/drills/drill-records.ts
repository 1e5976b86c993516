/** Reads and writes the start and the end of failover drills, each together with its audit entry. */

import type { DrillEndReason } from "../../../shared/api/drills.ts";
import type { AuditEntry } from "../../../shared/auth/account.ts";
import { DRILLS, firstEndOf, type StoredDrill } from "../../../shared/crdt/drills.ts";
import { accountOfActor } from "../../../shared/crdt/token-subjects.ts";
import { defined } from "../../../shared/defined.ts";
import type { Ports } from "../../ports/ports.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { AuditLog } from "../accounts/audit-log.ts";

const ID_BYTES = 6;

export type Drill = StoredDrill & { readonly id: string };
export type EndRequest = {
  readonly reason: DrillEndReason;
  readonly detail?: string | undefined;
  readonly actor: string;
};

export type DrillRecordsDeps = Pick<Ports, "clock" | "random"> & {
  readonly metadata: Metadata;
  readonly auditLog: Pick<AuditLog, "append" | "record">;
};

export class DrillRecords {
  readonly onChange: DocumentView<StoredDrill>["onChange"];
  readonly #deps: DrillRecordsDeps;
  readonly #documents: DocumentView<StoredDrill>;

  private constructor(deps: DrillRecordsDeps, documents: DocumentView<StoredDrill>) {
    this.#deps = deps;
    this.#documents = documents;
    this.onChange = documents.onChange;
  }

  static async open(deps: DrillRecordsDeps): Promise<DrillRecords> {
    return new DrillRecords(deps, await DocumentView.open(deps.metadata, DRILLS));
  }

  ids(): readonly string[] {
    return this.#documents.all().map(({ name }) => name);
  }

  get(id: string): Drill | undefined {
    const document = this.#documents.get(id);
    const drill = document && (firstEndOf(document) ?? document).value;
    return drill && { ...drill, id };
  }

  /** Returns the new drill's ID. */
  async begin({ region, drain, actor }: Pick<Drill, "region" | "drain" | "actor">): Promise<string> {
    const { metadata, auditLog, clock, random } = this.#deps;
    const id = Buffer.from(random.bytes(ID_BYTES)).toString("hex");
    const detail = `drill ${id}: ${drain ? "drains the region" : "only observes"}`;
    await metadata.transact(actor, async (transaction) => {
      await transaction.putDocument(DRILLS, id, {
        region,
        drain,
        actor: accountOfActor(actor),
        sinceMs: Math.floor(clock.wallMs()),
      });
      await auditLog.append(transaction, { action: "drill.start", subject: region, detail });
    });
    return id;
  }

  /** Does nothing if the drill has ended already. */
  async end(id: string, { reason, detail, actor }: EndRequest): Promise<void> {
    const { metadata, auditLog, clock } = this.#deps;
    await metadata.transact(actor, async (transaction) => {
      const { value: drill } = await transaction.document(DRILLS, id);
      if (drill === undefined || drill.ended !== undefined) return;
      await transaction.useDiskReserve();
      const ended = { reason, ...defined({ detail }), atMs: Math.floor(clock.wallMs()), actor: accountOfActor(actor) };
      await transaction.putDocument(DRILLS, id, { ...drill, ended });
      await auditLog.append(transaction, { ...endEntry({ ...drill, id }, { reason, detail }), endOfDrill: id });
    });
  }

  /** Audits a failure that the command has seen after the drill's end, such as clients that did not come back. */
  async correct(drill: Drill, request: EndRequest): Promise<void> {
    await this.#deps.auditLog.record(request.actor, endEntry(drill, request));
  }
}

function endEntry({ id, region }: Drill, { reason, detail }: Omit<EndRequest, "actor">): AuditEntry {
  const text = `drill ${id}: ${reason}${detail === undefined ? "" : ` (${detail})`}`;
  return { action: "drill.end", subject: region, detail: text };
}
