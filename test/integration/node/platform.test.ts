/** Behaviour of `nodes/platform` that can only be seen from outside of the process. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";

import { openDataDirectory } from "../../../nodes/platform/data-directory/data-directory.ts";
import { DataDirectoryError } from "../../../nodes/platform/files/data-directory-error.ts";
import { SILENT } from "../../support/fixtures/metadata-fixture.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const ULIMIT_BLOCK_BYTES = 512;

test("no timer keeps a process alive that has nothing else to do", async () => {
  const child = runScript(`
    import { SystemTimers } from ${moduleOf("system/system-timers.ts")};
    const timers = new SystemTimers();
    timers.after(3_600_000, () => undefined);
    timers.sleep(3_600_000);
  `);

  expect(await once(child, "exit")).toEqual([0, null]);
});

test("a store that can open no more files does not take its tables for damaged, and reads them later", async () => {
  const { path, remove } = await temporaryFolder();
  const child = runScript(`
    import { closeSync, openSync } from "node:fs";
    import { LevelStore } from ${moduleOf("level/level-store.ts")};
    const [place, key] = [${JSON.stringify(join(path, "meta"))}, Buffer.from("key")];
    const before = await LevelStore.open(place);
    await before.write([{ kind: "put", key, value: key }]);
    await before.flush();
    await before.close();
    const store = await LevelStore.open(place);
    const taken = [];
    try {
      while (taken.length < 2 ** 21) taken.push(openSync("/dev/null"));
    } catch {}
    const without = await store.get(key).catch(({ name }) => name);
    for (const file of taken) closeSync(file);
    process.send([without, String(await store.get(key))]);
  `);

  const [told] = await once(child, "message");
  child.kill();

  expect(told).toEqual(["TooManyFilesError", "key"]);
  await remove();
});

test("a data directory can be used again as soon as the process that held it is killed", async () => {
  const folder = await temporaryFolder();
  const root = join(folder.path, "data");
  const child = runScript(`
    import { openDataDirectory } from ${moduleOf("data-directory/data-directory.ts")};
    const silent = { log() {}, count() {}, set() {}, observe() {} };
    await openDataDirectory(${JSON.stringify(root)}, silent);
    process.send("open");
    setInterval(() => undefined, 1_000);
  `);
  await once(child, "message");
  await expect(openDataDirectory(root, SILENT)).rejects.toThrow(
    new DataDirectoryError(
      `the data directory ${root} is in use by another process (${child.pid}); ` +
        "stop it, or give this node its own directory",
    ),
  );

  child.kill("SIGKILL");
  await once(child, "exit");

  const data = await openDataDirectory(root, SILENT);
  await data.close();
  await folder.remove();
});

test("a write whose thread cannot start for lack of file descriptors fails with the usual error", async () => {
  const child = runScript(
    `
    import { openSync } from "node:fs";
    import { SlotPool } from ${moduleOf("staging/slot-pool.ts")};
    import { WriteLanes } from ${moduleOf("staging/write-lanes.ts")};
    const file = openSync("/dev/null", "w");
    const slot = await new SlotPool().take();
    try { for (;;) openSync("/dev/null"); } catch {}
    const lane = new WriteLanes().open(file);
    process.send(await lane.write(slot, 1, 0).catch((failure) => failure.name));
  `,
    "ulimit -n 64",
  );

  expect(await once(child, "message")).toEqual(["TooManyFilesError", undefined]);

  child.disconnect();
  await once(child, "exit");
});

test("a watchdog that cannot start for lack of file descriptors says so, and does not end the process", async () => {
  const child = runScript(
    `
    import { openSync } from "node:fs";
    import { startWatchdog } from ${moduleOf("process/watchdog.ts")};
    process.on("message", () => undefined);
    try { for (;;) openSync("/dev/null"); } catch {}
    startWatchdog({ blockedMsMax: 1_000, log: (_level, event) => process.send(event) });
  `,
    "ulimit -n 64",
  );

  expect(await once(child, "message")).toEqual(["the node runs without its watchdog", undefined]);

  child.disconnect();
  expect(await once(child, "exit")).toEqual([0, null]);
});

test.each([
  ["a small blob", 10_000, "staging"],
  ["a large blob", 100_000, "staging"],
  ["the journal", 10_000, "journal"],
])("a short write to %s is not taken for a whole one", async (_, bytes, target) => {
  const folder = await temporaryFolder();
  // The limit lies within the last write. The system cuts that one short, and refuses only the next.
  const child = runScript(
    `
    import { FileDisk } from ${moduleOf("data-directory/file-disk.ts")};
    import { FileJournal } from ${moduleOf("journal/file-journal.ts")};
    process.chdir(${JSON.stringify(folder.path)});
    const staging = await (await FileDisk.open(".")).stage("a");
    const journal = await (await FileJournal.open("journal")).open("a");
    const written = ${target}.append(Buffer.alloc(${bytes})).then(() => staging.settle());
    process.send(await written.then(() => "written", (failure) => failure.code), () => process.exit());
  `,
    `ulimit -f ${Math.floor(bytes / ULIMIT_BLOCK_BYTES)}`,
  );

  const [[outcome]] = await Promise.all([once(child, "message"), once(child, "exit")]);

  expect(outcome).toBe("EFBIG");
  await folder.remove();
});

function moduleOf(name: string): string {
  return JSON.stringify(fileURLToPath(new URL(`../../../nodes/platform/${name}`, import.meta.url)));
}

/** Runs `script` in a process of its own. The shell that starts it runs `before` first. */
function runScript(script: string, before = "true"): ChildProcess {
  const node = [process.execPath, "--eval", script];
  return spawn("sh", ["-c", `${before} && exec "$@"`, "sh", ...node], {
    stdio: ["ignore", "inherit", "inherit", "ipc"],
  });
}
