/** Opens the oldest and the latest recording of each kind. The tests `released-*` have the releases before 0.3.0. */
import { describe } from "vitest";
import { scratchPaths } from "./commands.ts";
import { divideRecordings, testRecording } from "./recorded-files.ts";

const newPath = await scratchPaths();

describe.each((await divideRecordings()).ends)("release $name", (recorded) => testRecording(recorded, newPath));
