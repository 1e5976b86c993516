/**
 * Robots that are confined to a glob, and managed by its administrators. Each has its own document, separate from other
 * accounts, and its grants name that document. So no write of a team administrator, even during a partition, can
 * replace or remove another account or take over its permissions.
 */

import { type Static, Type } from "typebox";
import { type ClusterDocument, defineCollection } from "../crdt/document.ts";
import { ACCOUNT } from "./account.ts";
import { type AccountRemoval, valuesInForce } from "./removal.ts";

const TEAM_ROBOT = Type.Object({ ...ACCOUNT.properties, name: Type.String(), within: Type.String() });
export type StoredTeamRobot = Static<typeof TEAM_ROBOT>;
export const TEAM_ROBOTS = defineCollection("auth/team-robots", TEAM_ROBOT);

export type TeamRobot = {
  /** The name of its document, which is never used again. */
  readonly id: string;
  readonly latest: StoredTeamRobot;
  readonly versions: readonly StoredTeamRobot[];
};

/** IDs with the same name sort by creation time. The oldest robot owns the name. */
export function teamRobotId(name: string, nowMs: number, identity: string): string {
  return `${name} ${new Date(nowMs).toISOString()} ${identity}`;
}

/** `removals` are those of ordinary accounts of the same name. They also remove a robot that the account shadowed. */
export function teamRobotIn(
  document: ClusterDocument<StoredTeamRobot>,
  removals: ClusterDocument<AccountRemoval> | undefined,
): TeamRobot | undefined {
  const versions = valuesInForce(document.versions, removals);
  const [latest] = versions;
  return latest === undefined ? undefined : { id: document.name, latest, versions };
}
