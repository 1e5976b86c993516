/**
 * Loaded into a node before its own code. While the file `stall` is in the folder of the node's files, every thread of libuv's
 * pool is blocked, as calls to a disk that hangs leave them: each opens the named pipe `pipe`, which has no writer.
 */
import { closeSync, constants, existsSync, open, openSync } from "node:fs";
import { dirname, join } from "node:path";
import { isMainThread } from "node:worker_threads";

const FOLDER = dirname(process.env["LAB_FULL_DISK_MARKER"] ?? "");
const [STALL, PIPE] = [join(FOLDER, "stall"), join(FOLDER, "pipe")];
const THREADS = Number(process.env["UV_THREADPOOL_SIZE"] ?? 4);
let isStalled = false;

function look() {
  if (existsSync(STALL) === isStalled) return;
  isStalled = !isStalled;
  // A writer lets the readers go on.
  if (!isStalled) return void openSync(PIPE, constants.O_RDWR);
  for (let thread = 0; thread < THREADS; thread += 1) open(PIPE, "r", (_, descriptor) => closeSync(descriptor));
}

if (isMainThread) setInterval(look, 50).unref();
