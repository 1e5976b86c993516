/** Makes the requests of the scenario `accounts`, and tells the oracle what they ended. */
import type { Node } from "../../nodes/node.ts";
import { ADMIN } from "../../shared/auth/account.ts";
import { ANONYMOUS } from "../../shared/auth/caller.ts";
import type { Dot } from "../../shared/crdt/version-vector.ts";
import { unreachable } from "../../shared/invariant.ts";
import { parseReference, parseRepositoryName } from "../../shared/oci/reference.ts";
import { reportOf } from "../host/node-host.ts";
import type { RequestKind } from "../model/account-step.ts";
import { EMPTY_INDEX } from "../model/images.ts";
import { SimClock } from "../ports/sim-clock.ts";
import type { World } from "../world.ts";
import { AccessFiles } from "./access-files.ts";
import type { AccessOracle } from "./access-oracle.ts";
import { GROUP, type Span } from "./group-oracle.ts";
import { Logouts } from "./logouts.ts";
import { OidcRules } from "./oidc-rules.ts";

/** An account that the cluster gets first and keeps, by which the simulator tells its members from other nodes. */
export const FOUNDER = "founder";
/** A node publishes its htpasswd file once a second. */
const PUBLISH_MS = 1_500;

export function isMember({ operations: { accounts } }: Node): boolean {
  return accounts.phase === "ready" && accounts.directory.current.byName.has(FOUNDER);
}

export class AccountRequests {
  readonly files: AccessFiles;
  readonly logouts: Logouts;
  readonly rules: OidcRules;
  readonly #oracle: AccessOracle;
  readonly #world: World;
  readonly #listed = new WeakMap<Node, string>();
  #count = 0;

  constructor(oracle: AccessOracle, world: World) {
    this.#oracle = oracle;
    this.#world = world;
    this.files = new AccessFiles(world);
    this.rules = new OidcRules(world);
    this.logouts = new Logouts(new SimClock(world));
  }

  /** @throws {RegistryError} when the node refuses. */
  async atMember(node: Node, kind: RequestKind, name: string, repo = ""): Promise<void> {
    switch (kind) {
      case "add":
        return await this.#add(node, name);
      case "remove":
        return await this.#remove(node, name);
      case "replace":
        await this.#remove(node, name);
        return await this.#add(node, name);
      case "passwd":
        return await this.#setPassword(node, name);
      case "admin-passwd":
        return await this.#setPassword(node, ADMIN);
      case "grant":
      case "revoke":
        return await this.#changeRight(node, kind, name, repo);
      case "htpasswd":
        return await this.#toggleLine(node, name);
      case "rotate-key":
        return await this.#rotateKey(node);
      case "push":
        return await this.#push(node, ADMIN);
      case "group-add":
        return await this.#addToGroup(node, name);
      case "group-take-out":
        return await this.#takeOutOfGroup(node, name);
      case "group-rejoin":
        await this.#takeOutOfGroup(node, name);
        return await this.#addToGroup(node, name);
      case "group-grant":
        return await this.#grantToGroup(node, `${GROUP}/${repo}`);
      case "group-remove":
        return await this.#removeGroup(node);
      case "group-replace":
        await this.#removeGroup(node);
        return await this.#addToGroup(node, name);
      case "apply-file":
        return await this.files.editAndApply(node, name);
      case "apply-rules":
        return await this.rules.editAndApply(node, async () => await lastDotOf(node));
      case "logout":
        return await this.#logOut(node, name);
      default:
        return unreachable(kind);
    }
  }

  /** Does what anybody can do at an open node, or the holder of the first password at one with its own accounts. */
  async atOutsider(node: Node, kind: RequestKind): Promise<boolean> {
    const { accounts, manageAccounts } = node.operations;
    if (accounts.phase === "pending") return false;
    for (const { id } of accounts.directory.current.keys) this.#oracle.ended.push({ what: "key", id });
    if (kind === "push" || kind === "add") await this.#push(node, accounts.phase === "off" ? ANONYMOUS : ADMIN);
    else if (kind === "passwd") {
      const id = this.#unique("outsider");
      await manageAccounts.setPassword(ADMIN, ADMIN, id);
      this.#oracle.ended.push({ what: "password", id });
    } else return false;
    this.#oracle.outside.push(await lastDotOf(node));
    return true;
  }

  async #add(node: Node, name: string): Promise<void> {
    const hash = this.#unique(name);
    await node.operations.manageAccounts.add(ADMIN, name, { kind: this.#count % 4 === 0 ? "robot" : "user", hash });
    this.#oracle.holders.set(hash, { removals: [] });
  }

  async #remove(node: Node, name: string): Promise<void> {
    const { kind, hash = "" } = accountAt(node, name) ?? {};
    await node.operations.manageAccounts.remove(ADMIN, name, kind === "robot" ? "robot" : "user");
    this.#oracle.holders.get(hash)?.removals.push(await lastDotOf(node));
  }

  async #setPassword(node: Node, name: string): Promise<void> {
    const before = accountAt(node, name);
    const hash = this.#unique(name);
    await node.operations.manageAccounts.setPassword(name, name, hash);
    this.#oracle.holders.set(hash, this.#oracle.holders.get(before?.hash ?? "") ?? { removals: [] });
    if (before !== undefined) this.#oracle.ended.push({ what: "password", id: before.id, by: await lastDotOf(node) });
  }

  async #changeRight(node: Node, action: "grant" | "revoke", name: string, repo: string): Promise<void> {
    const holder = this.#oracle.holders.get(accountAt(node, name)?.hash ?? "");
    const { held: before } = await reportOf(node);
    await node.operations.changePermissions({ action, actor: ADMIN, who: name, rights: ["pull"], match: repo });
    const change = { name, repo, holder, by: await lastDotOf(node) };
    if (action === "revoke") this.#oracle.revoked.push({ ...change, seen: before });
    else this.#oracle.granted.push({ ...change, seen: (await reportOf(node)).held });
  }

  async #addToGroup(node: Node, name: string): Promise<void> {
    let hash = "";
    const span = await spanOf(node, async () => {
      hash = accountAt(node, name)?.hash ?? "";
      await node.operations.manageGroups.add(ADMIN, GROUP, [name]);
    });
    this.#oracle.group.added.push({ ...span, name, holder: this.#oracle.holders.get(hash) });
  }

  async #takeOutOfGroup(node: Node, name: string): Promise<void> {
    const span = await spanOf(node, async () => await node.operations.manageGroups.removeMembers(ADMIN, GROUP, [name]));
    this.#oracle.group.takenOut.push({ ...span, name });
  }

  async #grantToGroup(node: Node, repo: string): Promise<void> {
    const grant = { action: "grant", actor: ADMIN, who: `group:${GROUP}`, match: repo } as const;
    const span = await spanOf(
      node,
      async () => await node.operations.changePermissions({ ...grant, rights: ["pull"] }),
    );
    this.#oracle.group.granted.push({ ...span, repo });
  }

  async #removeGroup(node: Node): Promise<void> {
    const span = await spanOf(node, async () => await node.operations.manageGroups.remove(ADMIN, GROUP));
    this.#oracle.group.removals.push(span);
  }

  /** Puts the same line into the node's htpasswd file each time, or takes it out. */
  async #toggleLine(node: Node, name: string): Promise<void> {
    const { directory } = node.operations.accounts;
    const listed = this.#listed.get(node);
    const line = { name, hash: `${name} in the file of ${node.self.node}` };
    const before = directory.unpublishedProviders() === undefined ? directory.current.credentials : [];
    if (!this.#listed.delete(node)) this.#listed.set(node, line.hash);
    directory.setFiles({ adminPassword: undefined, htpasswd: listed === undefined ? [line] : [] });
    const dropped = before.find(({ kind, hash }) => kind === "htpasswd" && hash === listed);
    if (dropped === undefined) return;
    await this.#world.delay(PUBLISH_MS);
    if (directory.unpublishedProviders() === undefined) {
      this.#oracle.ended.push({ what: "token", id: dropped.id, by: await lastDotOf(node) });
    }
  }

  async #rotateKey(node: Node): Promise<void> {
    const { accounts } = node.operations;
    const { keys } = accounts.directory.current;
    await accounts.rotateKey(ADMIN);
    const by = await lastDotOf(node);
    for (const { id } of keys) this.#oracle.ended.push({ what: "key", id, by });
  }

  async #logOut(node: Node, name: string): Promise<void> {
    const { endedTokens } = node.operations.accounts;
    const token = this.logouts.issue(name);
    await endedTokens.end(name, token);
    this.logouts.recordEnded(token, await lastDotOf(node));
    if (this.logouts.isErasureDue()) await endedTokens.eraseExpired();
  }

  async #push(node: Node, actor: string): Promise<void> {
    const name = { repo: parseRepositoryName("app"), reference: parseReference(this.#unique("v")), tags: [] };
    const precondition = { oneOf: undefined, noneOf: undefined };
    const request = { ...name, bytes: EMPTY_INDEX.bytes, contentType: undefined, precondition, actor };
    await node.operations.pushManifest.commit(request, new AbortController().signal);
  }

  #unique(prefix: string): string {
    this.#count += 1;
    return `${prefix}-${this.#count}`;
  }
}

function accountAt(node: Node, name: string) {
  return node.operations.accounts.directory.current.byName.get(name)?.[0];
}

async function lastDotOf(node: Node): Promise<Dot> {
  const { origin } = node.self;
  return { origin, seq: (await reportOf(node)).held.upto(origin) };
}

async function spanOf(node: Node, request: () => Promise<unknown>): Promise<Span> {
  const { held: before } = await reportOf(node);
  await request();
  const { held: after } = await reportOf(node);
  const { origin } = node.self;
  return { before, after, first: { origin, seq: before.upto(origin) + 1 }, last: { origin, seq: after.upto(origin) } };
}
