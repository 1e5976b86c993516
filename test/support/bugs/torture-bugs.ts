/**
 * Bugs that lose acknowledged writes in a power cut. Each leaves out one line of the write path; `plant-bug.ts` applies
 * it. Power cuts on ext4 would not reveal most of them, because there any sync also commits everybody's renames. So
 * `sync-order.ts` finds them by the order of the system calls, which must be right on every file system.
 */
import type { SourceChange } from "./source-change.ts";

export type PlantedBug = SourceChange & {
  readonly name: string;
  readonly also?: readonly SourceChange[];
  /** Part of the message that reveals the bug. */
  readonly fault: string;
  /** Whether it shows only in a data directory of an earlier format. */
  readonly isOfUpgrade?: true;
};

const FILE_STAGING = "nodes/platform/staging/file-staging.ts";
const FILE_JOURNAL = "nodes/platform/journal/file-journal.ts";
const LEVEL_STORE = "nodes/platform/level/level-store.ts";

/** Not a bug: limits so small that one push makes the journal start segments, write checkpoints and drop old files. */
const SHORT_SEGMENTS = {
  file: "shared/limits.ts",
  correct: "export const JOURNAL_SEGMENT_BYTES = 16 * MIB;",
  wrong: "export const JOURNAL_SEGMENT_BYTES = 2 * KIB;",
} as const satisfies SourceChange;
const SHORT_CHECKPOINTS = {
  file: "shared/limits.ts",
  correct: "export const JOURNAL_CHECKPOINT_BYTES_MIN = 64 * MIB;",
  wrong: "export const JOURNAL_CHECKPOINT_BYTES_MIN = 4 * KIB;",
} as const satisfies SourceChange;
const NEEDLESS_CHECKPOINTS = {
  file: "shared/limits.ts",
  correct: "export const JOURNAL_OUTDATED_PERCENT = 50;",
  wrong: "export const JOURNAL_OUTDATED_PERCENT = 0;",
} as const satisfies SourceChange;

export const SHORT_JOURNAL: PlantedBug = {
  name: "a short journal",
  ...SHORT_SEGMENTS,
  also: [SHORT_CHECKPOINTS, NEEDLESS_CHECKPOINTS],
  fault: "",
};

export const PLANTED_BUGS: readonly PlantedBug[] = [
  {
    name: "name a blob whose bytes are not synced",
    file: FILE_STAGING,
    correct: "await this.#syncBytes();",
    wrong: "",
    fault: "got its name before its bytes were synced",
  },
  {
    name: "mention a blob whose name is not synced",
    file: FILE_STAGING,
    correct: "await syncDirectory(this.#directories.directoryOf(digest));",
    wrong: "",
    fault: "was mentioned before its name was synced",
  },
  {
    name: "mention a blob whose folder's name is not synced",
    file: "nodes/platform/blobs/blob-directories.ts",
    correct: "await syncDirectory(join(this.#blobs, algorithmOf(digest)));",
    wrong: "",
    fault: "was mentioned before its name was synced",
  },
  {
    name: "trust that a folder is synced because it exists",
    file: "nodes/platform/blobs/blob-directories.ts",
    correct: "await makeDirectory(directory);",
    wrong: "if (await stat(directory).then(() => true, () => false)) return; await makeDirectory(directory);",
    fault: "was mentioned before its name was synced",
  },
  {
    name: "trust that a blob's name is synced because it exists",
    file: "nodes/platform/data-directory/file-disk.ts",
    correct:
      "await this.#directories.prepare(digest); await syncDirectory(this.#directories.directoryOf(digest)); return found.size;",
    wrong: "return found.size;",
    fault: "was mentioned before its name was synced",
  },
  {
    name: "create the store without a synced write",
    file: LEVEL_STORE,
    within: "create",
    correct: "sync: true",
    wrong: "sync: false",
    fault: "meta got its name before its bytes were synced",
  },
  {
    name: "create the store and not sync its folder",
    file: LEVEL_STORE,
    correct: "await syncDirectory(temporary);",
    wrong: "",
    fault: "meta got its name before the names in it were synced",
  },
  {
    name: "create the store and not sync its name",
    file: LEVEL_STORE,
    correct: "await syncDirectory(dirname(directory));",
    wrong: "",
    fault: "the store was written before its name was synced",
  },
  {
    name: "name a format file whose bytes are not synced",
    file: "nodes/platform/files/directories.ts",
    correct: "await file.sync().catch(",
    wrong: "await (change === undefined ? file.sync() : Promise.resolve()).catch(",
    fault: "format.json got its name before its bytes were synced",
  },
  {
    name: "upgrade the format while the backup may go",
    file: "nodes/platform/data-directory/format.ts",
    correct: "await syncDirectory(root);",
    wrong: "",
    fault: "the format changed before the name of the backup was synced",
    isOfUpgrade: true,
  },
  {
    name: "acknowledge what is in the journal and not synced",
    file: FILE_JOURNAL,
    correct: "await sync(this.#handle); this.#size += bytes.length;",
    wrong: "this.#size += bytes.length;",
    fault: "was answered before the journal was synced",
  },
  {
    name: "drop segments of the journal while what replaces them may go",
    file: FILE_JOURNAL,
    within: "rename",
    correct: "await syncDirectory(this.#directory);",
    wrong: "",
    also: [
      SHORT_SEGMENTS,
      SHORT_CHECKPOINTS,
      NEEDLESS_CHECKPOINTS,
      // A segment that happens to begin between the rename and the removal would sync the folder, and hide the bug.
      { file: FILE_JOURNAL, within: "open", correct: "await syncDirectory(this.#directory);", wrong: "" },
    ],
    fault: "went before the name of what replaces it was synced",
  },
];

/** A rejected promise that nobody handles, when the node gets SIGUSR2. */
export const UNCAUGHT: PlantedBug = {
  name: "leave a rejection to nobody",
  file: "nodes/server/run-node.ts",
  correct: "node.start();",
  wrong: 'node.start(); process.once("SIGUSR2", () => void Promise.reject(new Error("left to nobody")));',
  fault: "internal error: the node exits at once",
};

/** Makes the same writes in every run: no pause of the client splits a chunk, and no event is written meanwhile. */
export const STEADY_WRITES: PlantedBug = {
  name: "never send a slot because its client pauses",
  file: "nodes/platform/staging/slot-pool.ts",
  correct: "const IDLE_CHECK_MS = 5;",
  wrong: "const IDLE_CHECK_MS = 60_000;",
  also: [
    {
      file: "nodes/cluster/placement/resident-events.ts",
      correct: "const BATCH_MS = 200;",
      wrong: "const BATCH_MS = 3_600_000;",
    },
  ],
  fault: "",
};

/** All changes of this file, for `plant-bug.ts`. */
export const CHANGES: readonly PlantedBug[] = [...PLANTED_BUGS, SHORT_JOURNAL, UNCAUGHT, STEADY_WRITES];
