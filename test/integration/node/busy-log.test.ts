import { execFile } from "node:child_process";
import process from "node:process";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const MODULE = new URL("../../../nodes/platform/telemetry/standard-error.ts", import.meta.url);
const [ITERATIONS, LINES, LINE_BYTES] = [400, 200, 400];

/** With one thread in libuv's pool, `stat` ends after the write before it, so a slow reader causes no backlog. */
const PROGRAM = `
  import { StandardError } from ${JSON.stringify(MODULE)};
  const output = new StandardError();
  for (let iteration = 0; iteration < ${ITERATIONS}; iteration += 1) {
    for (let line = 0; line < ${LINES}; line += 1) output.write("\\n".padStart(${LINE_BYTES}));
    await process.getBuiltinModule("fs/promises").stat(".");
  }`;

test("the log loses no line when each iteration of the event loop serves hundreds of requests", async () => {
  const { stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", PROGRAM], {
    env: { UV_THREADPOOL_SIZE: "1" },
    maxBuffer: Number.POSITIVE_INFINITY,
  });

  expect(stderr.length / LINE_BYTES).toBe(ITERATIONS * LINES);
});
