/**
 * Recovers the readable rows of a damaged store, when the journal is damaged too and the store that was rebuilt from it
 * is incomplete.
 *
 * The rows can't simply be put back, because they may be older than what was there last: a tag that
 * was deleted would return. But registers can be merged in any order, as if a peer had sent them. So each register that
 * the new store lacks, or has with other contents, becomes a change that waits to be applied (`unapplied.ts`); the
 * start that follows applies it. Small blobs and their links exist on this node alone and never change, so missing ones
 * are put back. So are the rows of histories, which are merged as a union: moves only with the register of their tag.
 *
 * A forgotten delete has no tombstone to merge. An empty register stands for it: see `forgotten-registers.ts`.
 *
 * Tags that cannot be recovered are logged where possible. They are missing or stale until a peer or a push supplies
 * them. If the cluster forgets deletes, a node with peers refuses clients until one has confirmed what it recovered.
 */
import { type Change, decodeRegister, encodeChange } from "../../../shared/crdt/change.ts";
import { EMPTY_REGISTER } from "../../../shared/crdt/register.ts";
import type { KvEntry, KvWrite } from "../../ports/kv.ts";
import type { SalvagedRows } from "../../ports/row-store.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { unappliedRow } from "../replication/unapplied.ts";
import { addChecksum, verifyChecksum } from "../schema/envelope.ts";
import * as keys from "../schema/keys.ts";
import { decodeContent, decodeTagRow } from "../schema/rows.ts";
import { findForgottenRegisters } from "./forgotten-registers.ts";
import { type ReadableRows, validRow, validRows } from "./valid-rows.ts";

/** Limits the length of the log line that lists lost tags. */
const TAGS_LOGGED_MAX = 100;

/** Yields the writes that `store`, already rebuilt from the journal, is missing. Closes each damaged store. */
export async function* salvageRows(
  damagedStores: AsyncIterable<SalvagedRows>,
  store: ReadableRows,
  telemetry: Pick<Telemetry, "log">,
): AsyncGenerator<KvWrite, void> {
  for await (const damaged of damagedStores) {
    try {
      const forgotten = await findForgottenRegisters(damaged, store);
      for (const key of forgotten ?? []) yield waitingChange({ key, register: EMPTY_REGISTER, content: undefined });
      yield* missingRows(damaged, store, new Set(forgotten?.map((key) => keys.registerRow(key))));
      if (forgotten === undefined) await logLostTags(damaged, store, telemetry);
    } finally {
      await damaged.close();
    }
  }
}

async function logLostTags(
  damaged: SalvagedRows,
  store: ReadableRows,
  telemetry: Pick<Telemetry, "log">,
): Promise<void> {
  const { damagedFiles: files = [] } = damaged;
  if (files.length === 0) return;
  const tags = [...(await lostTags(damaged, store))];
  const event = "parts of the damaged store could not be read: these tags, and maybe others, are lost on this node";
  telemetry.log("error", event, { files, tags: tags.slice(0, TAGS_LOGGED_MAX), tagCount: tags.length });
}

/** Finds tags whose register is unreadable, but whose index or history rows show a write missing from the journal. */
async function lostTags(damaged: SalvagedRows, store: ReadableRows): Promise<ReadonlySet<string>> {
  const lost = new Set<string>();
  for (const span of [keys.NON_DELETED_TAGS.all, keys.MOVES.all]) {
    for await (const { key } of validRows(damaged, span)) {
      if ((await store.get(key)) !== undefined) continue;
      const [repo, tag] = [keys.repositoryPart(key, 0), keys.tagPart(key, 1)];
      const row = keys.bytesOf(keys.TAGS.row(repo, tag));
      if ((await validRow(damaged, row)) === undefined) lost.add(`${repo}:${tag}`);
    }
  }
  return lost;
}

async function* missingRows(
  damaged: SalvagedRows,
  store: ReadableRows,
  forgotten: ReadonlySet<keys.Key>,
): AsyncGenerator<KvWrite, void> {
  for (const span of keys.allRegisters()) {
    for await (const row of validRows(damaged, span)) {
      if (forgotten.has(keys.keyOf(row.key))) continue;
      const change = await missingChange(row, damaged, store);
      if (change !== undefined) yield change;
    }
  }
  for await (const { key, value } of validRows(damaged, keys.MOVES.all)) {
    const tagRow = keys.registerRow({ kind: "tag", repo: keys.repositoryPart(key, 0), tag: keys.tagPart(key, 1) });
    const isMissing = !forgotten.has(tagRow) && (await store.get(key)) === undefined;
    if (isMissing && (await validRow(damaged, keys.bytesOf(tagRow))) !== undefined) yield { kind: "put", key, value };
  }
  for (const span of [keys.LAST_LINKS.all, keys.FORMER_TAGS.all]) {
    for await (const { key, value } of validRows(damaged, span)) {
      const manifestRow = keys.MANIFESTS.row(keys.repositoryPart(key, 0), keys.digestPart(key, 1));
      if (!forgotten.has(manifestRow) && (await store.get(key)) === undefined) yield { kind: "put", key, value };
    }
  }
  for (const span of keys.smallBlobs()) {
    for await (const { key, value } of validRows(damaged, span)) {
      if ((await store.get(key)) === undefined) yield { kind: "put", key, value };
    }
  }
}

async function missingChange(
  { key: row, value }: KvEntry,
  damaged: SalvagedRows,
  store: ReadableRows,
): Promise<KvWrite | undefined> {
  const key = keys.registerOfRow(row);
  const contentKey = key.kind === "manifest" ? keys.bytesOf(keys.CONTENTS.row(key.digest)) : undefined;
  const content = contentKey === undefined ? undefined : await validRow(damaged, contentKey);
  const hasContent = contentKey === undefined || content === undefined || (await store.get(contentKey)) !== undefined;
  const present = await store.get(row);
  if (hasContent && present !== undefined && Buffer.compare(present, value) === 0) return undefined;

  const written = verifyChecksum(row, value);
  const register = key.kind === "tag" ? decodeTagRow(written).register : decodeRegister(written);
  return waitingChange({ key, register, content: content === undefined ? undefined : decodeContent(content).bytes });
}

function waitingChange(change: Change): KvWrite {
  const bytes = encodeChange(change);
  const waiting = unappliedRow({ dot: undefined, reason: "unreadable", sinceMs: 0, bytes });
  const waitingKey = keys.bytesOf(waiting.key);
  return { kind: "put", key: waitingKey, value: addChecksum(waitingKey, waiting.value) };
}
