/** Persists the last policy that this release could parse, as a fallback: the replicated register keeps only the newest. */

import { isJsonArray } from "../../../shared/encoding/json.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Metadata } from "../metadata/metadata.ts";
import { DamagedRowError } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";

export class LastReadablePolicy {
  readonly #metadata: Metadata;
  readonly #telemetry: Pick<Telemetry, "log">;
  #texts: readonly string[] = [];

  private constructor(metadata: Metadata, telemetry: Pick<Telemetry, "log">) {
    this.#metadata = metadata;
    this.#telemetry = telemetry;
  }

  /** Loads the stored policy. A damaged row is treated as absent. */
  static async open(metadata: Metadata, telemetry: Pick<Telemetry, "log">): Promise<LastReadablePolicy> {
    const last = new LastReadablePolicy(metadata, telemetry);
    try {
      const row = await metadata.reader.view.get(keys.LAST_READABLE_POLICY);
      const texts: unknown = row && JSON.parse(new TextDecoder().decode(row));
      if (isJsonArray(texts)) last.#texts = texts.map(String);
    } catch (cause) {
      if (!(cause instanceof DamagedRowError)) throw cause;
    }
    return last;
  }

  /** The policy's source texts: the winning version first, then the concurrent edits that lost to it. */
  get texts(): readonly string[] {
    return this.#texts;
  }

  async replace(texts: readonly string[]): Promise<void> {
    const json = JSON.stringify(texts);
    if (json === JSON.stringify(this.#texts)) return;
    this.#texts = texts;
    try {
      await this.#metadata.transact(this.#metadata.self.node, async (transaction) =>
        transaction.putLocal(keys.LAST_READABLE_POLICY, Buffer.from(json)),
      );
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      // A full disk must not keep the node from serving. The next start or change writes it again.
      this.#telemetry.log("warn", "could not store the last readable policy", { error: cause });
    }
  }
}
