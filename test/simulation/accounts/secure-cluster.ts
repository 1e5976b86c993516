/** Short forms of what the tests of accounts ask of simulated nodes. */

import type { Credential } from "../../../nodes/cluster/accounts/account-directory.ts";
import type { Accounts } from "../../../nodes/cluster/accounts.ts";
import { Metadata } from "../../../nodes/storage/metadata/metadata.ts";
import type { StoredAccount } from "../../../shared/auth/account.ts";
import type { Permission } from "../../../shared/auth/caller.ts";
import type { OidcSectionRule } from "../../../shared/auth/oidc-section.ts";
import type { Collection } from "../../../shared/crdt/document.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";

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
    async ({ changePermissions }) =>
      await changePermissions({ action, actor: "admin", who: "alice", rights: ["pull"], match }),
  );
}

export async function reposOf(member: Member): Promise<readonly string[]> {
  return (await member.run(async ({ listRepositories }) => await listRepositories({ limit: 9 }))).entries;
}

export async function grant(member: Member, who: string, match: string, right: Permission = "pull"): Promise<void> {
  await member.run(
    async ({ changePermissions }) =>
      await changePermissions({ action: "grant", actor: "admin", who, rights: [right], match }),
  );
}

export function ruleFor(name: string): OidcSectionRule {
  return { issuer: "https://issuer.test", audience: "registry", claims: { job: name }, name };
}

/** Replaces the `oidc` section by one rule for each name. */
export async function applyRules(member: Member, ...names: readonly string[]): Promise<void> {
  await member.run(async ({ accessSections }) => {
    const basedOn = accessSections.list().oidc.revision;
    await accessSections.setOidc("admin", { basedOn, rules: names.map(ruleFor), force: true });
  });
}

type Pair = {
  readonly cluster: SimCluster;
  readonly eu: Member;
  readonly ap: Member;
  readonly settle: () => Promise<void>;
  readonly listAlice: (member: Member, ...hashes: string[]) => Promise<void>;
  readonly duringCut: (act: () => Promise<void>) => Promise<void>;
  /** Stores a record as another node or release may have written it. */
  readonly write: <Value>(
    at: Member,
    collection: Collection<Value>,
    name: string,
    value: NoInfer<Value>,
  ) => Promise<void>;
};

export async function startPair(): Promise<Pair> {
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { config: AUTH });
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const settle = async () => await cluster.world.runFor(4_000);
  const listAlice = async (member: Member, ...hashes: string[]) => {
    const htpasswd = hashes.map((hash) => ({ name: "alice", hash }));
    accountsOf(member).directory.setFiles({ adminPassword: undefined, htpasswd });
    await settle();
  };
  const duringCut = async (act: () => Promise<void>) => {
    await settle();
    const heal = cluster.isolate(ap);
    await act();
    heal();
    await settle();
  };
  const write: Pair["write"] = async (member, collection, name, value) => {
    const { world } = cluster;
    const { kv, clock, telemetry, node } = member;
    await member.stop();
    const metadata = await world.run(
      Metadata.open({ kv, clock, telemetry, random: world.prngFor("write") }, node.self),
    );
    await world.run(
      metadata.transact("admin", async (transaction) => await transaction.putDocument(collection, name, value)),
    );
    await member.start();
  };
  return { cluster, eu, ap, write, settle, listAlice, duringCut };
}
