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
 * Makes a function that writes fail when its data does not fit.
 * @param {object} owner
 * @param {string} name
 * @param {number} dataIndex Which argument is the data.
 */
function limitWrites(owner, name, dataIndex) {
  /** @type {unknown} */
  const write = Reflect.get(owner, name);
  if (typeof write !== "function") throw new Error(`node:fs has no ${name}`);
  Object.assign(owner, {
    /** @param {unknown[]} given @returns {Promise<unknown>} */
    async [name](...given) {
      take(sizeOf(given[dataIndex]));
      /** @type {unknown} */
      const result = await Reflect.apply(write, this, given);
      return result;
    },
  });
}

if (isMainThread) {
  const { statfs, rm } = fs.promises;
  Object.assign(fs.promises, {
    statfs: async (/** @type {string} */ path) => shrunk(await statfs(path)),
    rm: async (/** @type {string} */ path, /** @type {fs.RmOptions | undefined} */ options) => {
      const found = isFull() ? fs.lstatSync(path, { throwIfNoEntry: false }) : undefined;
      await rm(path, options);
      if (found?.isFile() === true) freeBytes += found.size;
    },
  });

  // The class of file handles is not exported.
  await using anyFile = await fs.promises.open(import.meta.filename);
  const handles = Reflect.getPrototypeOf(anyFile) ?? {};
  limitWrites(handles, "write", 0);
  limitWrites(handles, "writeFile", 0);
  limitWrites(fs.promises, "writeFile", 1);
  syncBuiltinESMExports();
}
