/**
 * What applying an access file does about the robots that it declares. It creates the missing ones, and removes none:
 * nobody could restore their tokens. The cluster records the declarations, so that a plan knows which were taken out.
 */
import { ENTRIES_MAX } from "../api/access-files.ts";
import type { FileRobot } from "../auth/access-file.ts";

export type DeclaredRobot = { readonly name: string; readonly within?: string };
export type AddRobot = DeclaredRobot & { readonly action: "add-robot" };

/** `name` is the file's. */
export type RobotRecordChange = { readonly name: string; readonly listed: string[]; readonly dropped: string[] };
export type RecordRobots = RobotRecordChange & { readonly action: "record-robots" };

export type RobotsInput = {
  readonly declared: readonly DeclaredRobot[];
  readonly existing: ReadonlySet<string>;
  readonly records: readonly FileRobot[];
};

export type RobotsPlan = {
  readonly changes: readonly AddRobot[];
  /** The updates of the record that precede and follow all changes of the file. */
  readonly before: readonly RecordRobots[];
  readonly after: readonly RecordRobots[];
  /** The existing robots that were taken out of the file, and that no other file declares. */
  readonly takenOut: readonly string[];
};

/** `replaces` is the file's former name. */
export function planRobots(
  name: string | undefined,
  { declared, existing, records }: RobotsInput,
  replaces: string | undefined,
): RobotsPlan {
  const changes = declared
    .filter((robot) => !existing.has(robot.name))
    .map((robot): AddRobot => ({ action: "add-robot", ...robot }));
  if (name === undefined) return { changes, before: [], after: [], takenOut: [] };

  const listed = new Set(declared.map((robot) => robot.name));
  const robotsOf = (isWanted: (file: string) => boolean) =>
    new Set(records.filter(({ file }) => isWanted(file)).map(({ robot }) => robot));
  const [own, inherited] = [robotsOf((file) => file === name), robotsOf((file) => file === replaces)];
  const elsewhere = robotsOf((file) => file !== name && file !== replaces);
  const step = { action: "record-robots", name, listed: [], dropped: [] } satisfies RecordRobots;
  return {
    changes,
    before: batchesOf(listed.difference(own)).map((batch) => ({ ...step, listed: batch })),
    after: [
      ...batchesOf(inherited).map((batch) => ({ ...step, name: replaces ?? name, dropped: batch })),
      ...batchesOf(own.difference(listed)).map((batch) => ({ ...step, dropped: batch })),
    ],
    takenOut: [...own.union(inherited).difference(listed).intersection(existing).difference(elsewhere)].toSorted(),
  };
}

function batchesOf(names: ReadonlySet<string>): readonly string[][] {
  const all = [...names];
  return Array.from({ length: Math.ceil(all.length / ENTRIES_MAX) }, (_, at) =>
    all.slice(at * ENTRIES_MAX, (at + 1) * ENTRIES_MAX),
  );
}
