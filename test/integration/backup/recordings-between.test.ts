/** Opens the recordings that `recordings.test.ts` leaves out. Each release adds to them. */
import { describe } from "vitest";
import { scratchPaths } from "./commands.ts";
import { divideRecordings, testRecording } from "./recorded-files.ts";

const newPath = await scratchPaths();

describe.each((await divideRecordings()).between)("release $name", (recorded) => testRecording(recorded, newPath));
