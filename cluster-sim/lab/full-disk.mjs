/**
 * Loaded into each node of a lab before its own code, to fill its disk without root and without taking real space.
 *
 * While the file that `LAB_FULL_DISK_MARKER` names exists, the process sees a disk on which only what it has removed since
 * is free, such as its reserve, and a write that does not fit fails with ENOSPC. That covers the journal, small files
 * and every question about free space. LevelDB and the threads that write uploads go on unhindered; a node asks for
 * space before it uses them. The torture tests fill real file systems.
 *
 * In JavaScript, because loading the type stripper for this file would cost each node time and memory.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { isMainThread } from "node:worker_threads";

const MARKER = process.env["LAB_FULL_DISK_MARKER"] ?? "";
let freeBytes = 0;

function isFull() {
  if (fs.existsSync(MARKER)) return true;
  freeBytes = 0;
  return false;
}

/** @param {number} bytes */
function take(bytes) {
  if (!isFull()) return;
  if (bytes > freeBytes) {
    throw Object.assign(new Error("ENOSPC: no space left on device, write"), { code: "ENOSPC", syscall: "write" });
  }
  freeBytes -= bytes;
}

/** @param {unknown} data */
function sizeOf(data) {
  return typeof data === "string" || data instanceof Uint8Array ? Buffer.byteLength(data) : 0;
}

/** @param {fs.StatsFs} space */
function shrunk(space) {
  const blocks = Math.floor(freeBytes / space.frsize);
  return isFull() ? Object.assign(space, { bfree: blocks, bavail: blocks }) : space;
}

/**
 * Puts `around` in the place of a method. It gets a function that makes the original call, and the arguments.
 * @template Result
 * @param {object} owner
 * @param {string} name
 * @param {(call: () => Result, ...given: unknown[]) => Result} around
 */
function wrap(owner, name, around) {
  /** @type {(...given: unknown[]) => Result} */
  const original = Reflect.get(owner, name);
  /** @this {unknown} @param {unknown[]} given */
  function wrapped(...given) {
    return around(() => original.apply(this, given), ...given);
  }
  Reflect.set(owner, name, wrapped);
}

/** @param {() => Promise<unknown>} call @param {number} bytes */
async function writing(call, bytes) {
  take(bytes);
  return await call();
}

/** @param {() => Promise<unknown>} call @param {unknown} path */
async function removing(call, path) {
  const found = isFull() && typeof path === "string" ? fs.statSync(path, { throwIfNoEntry: false }) : undefined;
  await call();
  if (found?.isFile() === true) freeBytes += found.size;
}

if (isMainThread) {
  // The class of file handles is not exported.
  await using anyFile = await fs.promises.open(import.meta.filename);
  const handles = Reflect.getPrototypeOf(anyFile) ?? {};

  wrap(fs, "statfsSync", (/** @type {() => fs.StatsFs} */ call) => shrunk(call()));
  wrap(fs.promises, "statfs", async (/** @type {() => Promise<fs.StatsFs>} */ call) => shrunk(await call()));
  wrap(fs.promises, "rm", removing);
  wrap(
    fs.promises,
    "writeFile",
    async (/** @type {() => Promise<unknown>} */ call, _, data) => await writing(call, sizeOf(data)),
  );
  for (const name of ["write", "writeFile"]) {
    wrap(handles, name, async (/** @type {() => Promise<unknown>} */ call, data) => await writing(call, sizeOf(data)));
  }
  syncBuiltinESMExports();
}
