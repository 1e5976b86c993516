import { PEOPLE, personIdOf } from "../../../shared/auth/person.ts";
import { REMOVALS, seenRemovals } from "../../../shared/auth/removal.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { unknownAccount } from "./refusals.ts";
import { revokeAll } from "./revoke-all.ts";

type Deps = { readonly metadata: Metadata; readonly accounts: Accounts };

/** Removes an SSO user's sessions, grants and local groups. Only the identity provider can prevent a new login. */
export async function removePerson({ metadata, accounts }: Deps, actor: string, given: string): Promise<void> {
  accounts.expectReady();
  const { people } = accounts.directory.current;
  const meant = people.get(given);
  if (meant === undefined) throw unknownAccount(given);
  const id = personIdOf(meant);

  await metadata.transact(actor, async (transaction) => {
    await transaction.useReserve();
    // First logins on both sides of a partition may have given the person two names.
    for (const [name, person] of people.entries().filter(([known]) => known.endsWith(id))) {
      const after = seenRemovals(await transaction.document(REMOVALS, name), person);
      await transaction.putDocument(REMOVALS, name, { after, hidden: [] });
      await transaction.deleteDocument(PEOPLE, name);
      await revokeAll(transaction, name);
      await accounts.auditLog.append(transaction, { action: "user.remove", subject: name });
    }
  });
}
