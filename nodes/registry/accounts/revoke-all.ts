import { GRANTS } from "../../../shared/auth/account.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";

/** Deletes all grants to the grantee `who`, or only those made for the team robot with the ID `teamRobot`. */
export async function revokeAll(transaction: Transaction, who: string, teamRobot?: string): Promise<void> {
  for (const { name, versions } of await Array.fromAsync(transaction.documents(GRANTS, { prefix: `${who} ` }))) {
    // A name may have spaces, so the prefix also finds the grants to longer names.
    const isOwn = versions
      .flatMap(({ value }) => value ?? [])
      .every((grant) => grant.who === who && (teamRobot === undefined || grant.teamRobot === teamRobot));
    if (isOwn) await transaction.deleteDocument(GRANTS, name);
  }
}
