/** Edits, renames and applies access files that list the same few entries, at any member. Some applies stop half way. */
import type { Node } from "../../nodes/node.ts";
import { type Access, accessOf, entriesOf } from "../../shared/access-file/entries.ts";
import { type AccessStep, planAccess } from "../../shared/access-file/plan.ts";
import type { WantedSections } from "../../shared/access-file/sections.ts";
import { type AccessEntry, entryKey } from "../../shared/auth/access-file.ts";
import { ADMIN } from "../../shared/auth/account.ts";
import { ANONYMOUS } from "../../shared/auth/caller.ts";
import { granteeOf } from "../../shared/auth/group.ts";
import { unreachable } from "../../shared/invariant.ts";
import type { Findings } from "../model/findings.ts";
import type { World } from "../world.ts";

const GROUP = "filed";
/** A file declares it while it has its grant. */
const ROBOT = { name: "filed-robot", within: "filed/**" };
/** Only the files give these. Each is what one line of a file stands for. */
const LINES: readonly (readonly AccessEntry[])[] = [
  [{ who: ANONYMOUS, right: "pull", match: "filed/public" }],
  [{ who: ADMIN, right: "push", match: "filed/own" }],
  [{ group: GROUP }, { group: GROUP, member: ADMIN }],
  [{ group: GROUP }, { who: granteeOf(GROUP), right: "pull", match: "filed/team" }],
  [{ who: ROBOT.name, right: "pull", match: "filed/robot" }],
];
const INTERRUPTED_SHARE = 0.3;
const RENAMED_SHARE = 0.2;

export class AccessFiles {
  readonly #world: World;
  /** The latest version of each file that any node was given. */
  readonly #files = new Map<string, Access>();
  /** The names that are no longer in use, each with the file that has replaced it. */
  readonly #successors = new Map<string, string>();

  constructor(world: World) {
    this.#world = world;
  }

  /** @throws {RegistryError} when the node refuses. */
  async editAndApply(node: Node, name: string): Promise<void> {
    const prng = this.#world.prngFor(`access file at ${this.#world.nowMs}`);
    const wanted = accessOf(LINES.filter(() => prng.chance(0.4)).flat());
    this.#files.set(name, wanted);
    this.#successors.delete(name);
    const share = prng.chance(INTERRUPTED_SHARE) ? prng.fraction() : 1;
    const replaces = prng.chance(RENAMED_SHARE) ? this.#files.keys().find((other) => other !== name) : undefined;
    if (replaces !== undefined) {
      this.#files.delete(replaces);
      this.#successors.set(replaces, name);
      for (const [former, successor] of this.#successors) {
        if (successor === replaces) this.#successors.set(former, name);
      }
    }
    await applyFile(node, name, wanted, { share, replaces });
  }

  /**
   * Applies each file once more, at a node of the healed cluster. Whatever went before, exactly what the files list
   * must then be in force. Returns how many entries were examined that no file lists.
   */
  async applyAndCheck(node: Node, findings: Findings): Promise<number> {
    if (this.#files.size === 0) return 0;
    for (const [name, wanted] of this.#files) {
      for (const [replaces, successor] of this.#successors) {
        if (successor === name) await applyFile(node, name, wanted, { replaces });
      }
      await applyFile(node, name, wanted);
    }
    const listed = new Set([...this.#files.values()].flatMap(entriesOf).map(entryKey));
    const inForce = new Set(entriesOf(accessAt(node)).map(entryKey));
    const unlisted = new Set(LINES.flatMap((line) => line.slice(-1)).map(entryKey)).difference(listed);
    const [left, missing] = [unlisted.intersection(inForce), listed.difference(inForce)];
    findings.expect(left.size === 0, "ended access stays ended", () => `no file lists ${[...left].join()} any more`);
    findings.expect(missing.size === 0, "I22 liveness", () => `a file lists ${[...missing].join()} in vain`);
    return unlisted.size;
  }
}

function accessAt({ operations: { accounts } }: Node): Access {
  const { groups, rights } = accounts.directory.current;
  const local = [...groups].filter(([, { kind }]) => kind === "local");
  return {
    groups: new Map(local.map(([name, { members }]) => [name, [...members]])),
    grants: accessOf(rights.grants).grants,
  };
}

type ApplyOptions = {
  readonly share?: number;
  readonly replaces?: string | undefined;
  readonly sections?: WantedSections;
};

/** Does what `access apply` does, and stops after a `share` of its steps. @throws {RegistryError} */
export async function applyFile(
  node: Node,
  name: string,
  wanted: Access,
  { share = 1, replaces, sections = {} }: ApplyOptions = {},
): Promise<void> {
  const current = accessAt(node);
  const records = await node.operations.accessRecords.list();
  const robots = {
    declared: wanted.grants.some(({ who }) => who === ROBOT.name) ? [ROBOT] : [],
    existing: new Set(node.operations.accounts.directory.current.byName.keys()),
    records: await node.operations.listRobotRecords(),
  };
  const { steps } = planAccess({
    name,
    replaces,
    wanted,
    current,
    records,
    robots,
    sections: { wanted: sections, current: node.operations.accessSections.list(), isForced: true },
    isPruning: false,
    spared: new Set(),
  });
  const token = `${name} ${node.self.node}`;
  for (const step of steps.slice(0, Math.floor(share * steps.length))) await perform(node, step, token);
}

async function perform({ operations }: Node, step: AccessStep, token: string): Promise<unknown> {
  const { accessRecords, changePermissions, manageGroups } = operations;
  switch (step.action) {
    case "record":
      return await accessRecords.update(ADMIN, step);
    case "record-robots":
      return await operations.updateRobotRecords(ADMIN, step);
    case "set-oidc":
      return await operations.accessSections.setOidc(ADMIN, step);
    case "set-sso":
      return await operations.accessSections.setSso(ADMIN, step);
    case "add-robot":
      return await operations.manageTeamRobots.add(ADMIN, step.name, { kind: "robot", hash: token }, step.within);
    case "grant":
    case "revoke":
      return await changePermissions({ ...step, actor: ADMIN });
    case "add-group":
      return await manageGroups.add(ADMIN, step.group, []);
    case "add-members":
      return await manageGroups.add(ADMIN, step.group, step.members);
    case "remove-members":
      return await manageGroups.removeMembers(ADMIN, step.group, step.members);
    case "remove-group":
      return await manageGroups.remove(ADMIN, step.group);
    default:
      return unreachable(step);
  }
}
