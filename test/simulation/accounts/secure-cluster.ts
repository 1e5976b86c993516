/** Short forms of what the tests of accounts ask of simulated nodes. */
import type { Credential } from "../../../nodes/cluster/accounts/account-directory.ts";
import type { Accounts } from "../../../nodes/cluster/accounts.ts";
import type { StoredAccount } from "../../../shared/auth/account.ts";
import type { Member } from "../../support/simulated/blob-cluster.ts";

export const AUTH = { auth: { adminPasswordFile: "password" } };

export const accountsOf = ({ node }: Member): Accounts => node.operations.accounts;
export const phaseOf = (member: Member): Accounts["phase"] => accountsOf(member).phase;
export const credentialsOf = (member: Member, name = "alice"): readonly Credential[] =>
  accountsOf(member).directory.current.byName.get(name) ?? [];
export const hashesOf = (member: Member, name = "alice"): readonly Credential["hash"][] =>
  credentialsOf(member, name).map(({ hash }) => hash);
export const mayPull = (member: Member, repo = "app"): boolean =>
  accountsOf(member).directory.current.rights.find("alice", "pull", repo) !== undefined;

export async function addAlice(member: Member, hash: string, kind: StoredAccount["kind"] = "user"): Promise<void> {
  await member.run(async ({ manageAccounts }) => await manageAccounts.add("admin", "alice", { kind, hash }));
}

export async function removeAlice(member: Member, kind: StoredAccount["kind"] = "user"): Promise<void> {
  await member.run(async ({ manageAccounts }) => await manageAccounts.remove("admin", "alice", kind));
}

export async function setPassword(member: Member, name: string, hash: string): Promise<void> {
  await member.run(async ({ manageAccounts }) => await manageAccounts.setPassword(name, name, hash));
}

export async function change(member: Member, action: "grant" | "revoke", match = "app"): Promise<void> {
  await member.run(
    async ({ changeRights }) =>
      await changeRights.run({ action, actor: "admin", who: "alice", rights: ["pull"], match }),
  );
}

export async function reposOf(member: Member): Promise<readonly string[]> {
  return (await member.run(async ({ listRepositories }) => await listRepositories.run({ limit: 9 }))).entries;
}
