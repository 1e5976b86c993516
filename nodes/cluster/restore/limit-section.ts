/** Keeps a restored `oidc` or `sso` section from admitting anybody whom a later snapshot's did not. */
import { PROVIDERS } from "../../../shared/auth/account.ts";
import { appliedSection, SECTIONS, type StoredSection } from "../../../shared/auth/sections.ts";
import { sectionRuleOf } from "../../../shared/config/superseded/oidc.ts";
import { rulesIn } from "../../../shared/config/superseded/published-oidc.ts";
import { DOCUMENT_BYTES_MAX } from "../../../shared/crdt/document.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

export async function limitSection(transaction: Transaction, name: string, content: unknown): Promise<void> {
  const applied = appliedSection((await transaction.document(SECTIONS, name)).versions);
  const [latest = await ofNodes(transaction, name), ...others] = applied?.versions ?? [];
  const limits = new Map(
    [...others, { content }].map((one) => [JSON.stringify(one.content), { content: one.content }]),
  );
  const limited = { ...latest, limits: [...limits.values()] };
  const fits = Buffer.byteLength(JSON.stringify(limited)) <= DOCUMENT_BYTES_MAX;
  // The limit that admits nobody raises the same alert.
  await transaction.putDocument(SECTIONS, name, fits ? limited : { content: [], limits: [{}] });
}

/** The snapshot is older than the first apply. The nodes' keys must not count again, so their rules become the section. */
async function ofNodes(transaction: Transaction, name: string): Promise<StoredSection> {
  // A node's `auth.sso` names a file that no other node has.
  if (name !== "oidc") return {};
  const documents = await Array.fromAsync(transaction.documents(PROVIDERS));
  const rules = documents.flatMap(({ value }) => (value === undefined ? [] : [...rulesIn(value)]));
  return { content: [...new Map(rules.map(({ rule, identity }) => [identity, sectionRuleOf(rule)])).values()] };
}
