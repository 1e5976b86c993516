/** Tells a peer which of its writes below the floor this node lacks. The caller is `compare-below-floor.ts`. */
import { encodeChange } from "../../../shared/crdt/change.ts";
import { hasDot, isCovered } from "../../../shared/crdt/register.ts";
import { OP_BATCH_BYTES_MAX } from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { ForgottenAnswer, ForgottenQuery } from "../../ports/forgotten.ts";
import type { FloorView } from "../../storage/floor/floor-view.ts";
import { opsPossiblyLost } from "../../storage/floor/forgotten-writes.ts";
import { readRegisters } from "../../storage/floor/scan-registers.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Store } from "../../storage/rows/view.ts";

export type AnswerForgottenDeps = {
  readonly metadata: Metadata;
  readonly floor: Pick<FloorView, "isBehind">;
  readonly store: Store;
};

/** Handles `PeerCalls.forgotten`. @throws {RegistryError} `UNAVAILABLE` while ops below the floor are missing here. */
export async function answerForgotten(
  deps: AnswerForgottenDeps,
  { floor, versions, replaced }: ForgottenQuery,
): Promise<ForgottenAnswer> {
  const { metadata, store } = deps;
  const held = metadata.versionVector();
  if (!held.covers(floor) || metadata.unapplied.size > 0) {
    throw new RegistryError("UNAVAILABLE", undefined, { message: "this node has not caught up with the floor" });
  }
  const { isBehind } = deps.floor;
  const changes: Uint8Array[] = [];
  let bytes = 0;
  const lacking = [
    ...(await readRegisters(store, versions)).filter(({ dot, register }) => !hasDot(register, dot)),
    ...(await readRegisters(store, replaced)).filter(({ dot, register }) => !isCovered(dot, register.context)),
  ];
  // A write that damage has taken from this node looks forgotten, and the caller may have its last copy.
  const damaged = await opsPossiblyLost(store);
  const certain = lacking.filter(({ dot, register }) => !damaged.includes(dot) || isCovered(dot, register.context));
  for (const { key, register } of certain) {
    const change = encodeChange({ key, register, content: undefined });
    changes.push(change);
    bytes += change.length;
    if (bytes >= OP_BATCH_BYTES_MAX) break;
  }
  return { isBehind: isBehind || certain.length < lacking.length, held, changes };
}
