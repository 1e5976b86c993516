/**
 * Persists the latest gossip (`news`) about each member, and the SWIM incarnation numbers that this node has reserved.
 * Incarnations are stored before use. Member updates are batched; gossip repeats any that could not be written.
 */

import type { NodeId } from "../../../shared/cluster/identity.ts";
import type { MemberUpdate } from "../../../shared/cluster/member.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Tasks } from "../runtime/tasks.ts";

export type MemberRowsDeps = {
  readonly node: NodeId;
  readonly metadata: Metadata;
  readonly telemetry: Telemetry;
  /** Runs the background writes, so that the owner of `tasks` can wait for them. */
  readonly tasks: Tasks;
  readonly newsOf: (node: NodeId) => MemberUpdate | undefined;
};

export class MemberRows {
  readonly #deps: MemberRowsDeps;
  /** Members whose row in the store is outdated. */
  readonly #unsaved = new Set<NodeId>();
  #isSaving = false;

  constructor(deps: MemberRowsDeps) {
    this.#deps = deps;
  }

  save(node: NodeId): void {
    this.#unsaved.add(node);
    if (this.#isSaving) return;
    this.#isSaving = true;
    this.#deps.tasks.begin(async () => await this.#saveAll());
  }

  async #saveAll(): Promise<void> {
    const { node: author, metadata, telemetry, newsOf } = this.#deps;
    try {
      while (this.#unsaved.size > 0) {
        const latest = [...this.#unsaved].map((node) => ({ node, news: newsOf(node) }));
        this.#unsaved.clear();
        await metadata.transact(author, async (transaction) => {
          for (const { node, news } of latest) {
            if (news === undefined) transaction.forgetMember(node);
            else transaction.putMember(news);
          }
        });
      }
    } catch (cause) {
      if (!(cause instanceof RegistryError)) throw cause;
      telemetry.log("warn", "could not store membership updates", { error: cause });
    } finally {
      this.#isSaving = false;
    }
  }
}

type ReserveDeps = Pick<MemberRowsDeps, "node" | "metadata" | "telemetry">;

/** Durably reserves incarnations up to `upto`. Returns false if the write fails; the old limit then applies. */
export async function reserveIncarnations({ node, metadata, telemetry }: ReserveDeps, upto: number): Promise<boolean> {
  try {
    await metadata.transact(node, async (transaction) => transaction.reserveIncarnations(upto));
    return true;
  } catch (cause) {
    if (!(cause instanceof RegistryError)) throw cause;
    telemetry.log("warn", "could not reserve an incarnation number", { error: cause });
    return false;
  }
}
