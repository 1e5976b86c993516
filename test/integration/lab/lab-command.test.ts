/** The lab, as people use it: what it starts, what it breaks, and that it leaves nothing behind. */
import { type ChildProcess, type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import { readdir } from "node:fs/promises";
import { createServer, type Server } from "node:net";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

import type { LabStatus } from "../../../cluster-sim/lab/control.ts";
import { anyPorts } from "../../../cluster-sim/lab/free-ports.ts";
import { START_FILE } from "../../../shared/package-files.ts";
import { eventually } from "../../support/eventually.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { isAlive, isListening, LOOPBACK, portOf } from "./leftovers.ts";

const MAIN = fileURLToPath(START_FILE);

let folder: string;
let remove: () => Promise<void>;
const children: ChildProcess[] = [];

beforeEach(async () => {
  ({ path: folder, remove } = await temporaryFolder());
});

afterEach(async () => {
  for (const child of children.splice(0)) {
    if (child.exitCode !== null || child.signalCode !== null) continue;
    const exited = once(child, "exit");
    child.kill("SIGKILL");
    await exited;
  }
  await remove();
});

describe("meridian lab", () => {
  type Ended = { readonly code: number | null; readonly out: string; readonly err: string };

  function run(
    words: readonly string[],
    input = "",
    more: NodeJS.ProcessEnv = {},
  ): { readonly child: ChildProcessByStdio<Writable, Readable, Readable>; readonly ended: Promise<Ended> } {
    const env = { ...process.env, MERIDIAN_LAB_STATE: join(folder, "lab.json"), NODE_NO_WARNINGS: "1", TMPDIR: folder };
    const child = spawn(process.execPath, [MAIN, "lab", ...words], {
      env: { ...env, ...more },
      stdio: ["pipe", "pipe", "pipe"],
    });
    children.push(child);
    child.stdin.end(input);
    const ended = (async () => {
      const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
      return { code: typeof code === "number" ? code : null, out, err };
    })();
    return { child, ended };
  }

  async function statusOf(): Promise<LabStatus> {
    const { code, out, err } = await run(["status", "--format", "json"]).ended;
    if (code !== 0) throw new Error(err);
    const status: LabStatus = JSON.parse(out);
    return status;
  }

  async function isUp(): Promise<boolean> {
    return (await run(["status"]).ended).code === 0;
  }

  test("up performs typed commands, and quit leaves no process, port or file", async () => {
    const { code, out, err } = await run(
      ["up", "--port-base", "0", "--regions", "eu,us", "--latency", "none"],
      "cut eu us\nnonsense\nstatus\nheal\nquit\nkill eu\n",
    ).ended;

    expect(code).toBe(0);
    expect(out).toContain("push sample:hello 127.0.0.1:");
    expect(out).not.toContain("make console");
    expect(err).toContain("eu is partitioned from us\n");
    expect(err).toContain('"nonsense" is not a lab command (help lists the commands)\n');
    expect(err).toContain("the network is restored\n");
    expect(err).not.toContain("killed");
    const [registry] = /127\.0\.0\.1:\d+/.exec(out) ?? [""];
    expect(await isListening(portOf(registry))).toBe(false);
    expect(await readdir(folder)).toEqual([]);
  });

  test("up --detach returns when all nodes are ready; a second one says that a lab is running; down ends it", async () => {
    const up = await run(["up", "--detach", "--port-base", "0", "--regions", "eu,us", "--latency", "none"]).ended;
    expect({ code: up.code, err: up.err }).toEqual({ code: 0, err: "" });
    const { pid, nodes } = await statusOf();
    const pids = [pid, ...nodes.map((node) => node.pid ?? 0)];
    expect(pids.every(isAlive)).toBe(true);
    expect(await Promise.all(nodes.map(async ({ registry }) => await isListening(portOf(registry))))).toEqual([
      true,
      true,
    ]);

    const second = await run(["up", "--port-base", "0"]).ended;
    expect(second.code).toBe(5);
    expect(second.err).toContain(`a lab is already running, as process ${pid}`);

    expect((await run(["cut", "eu", "us", "--one-way"]).ended).out).toBe("nothing gets from eu to us\n");
    expect((await run(["kill", "us"]).ended).out).toBe("us-1: killed\n");

    expect((await run(["down"]).ended).code).toBe(0);
    await eventually(async () => await Promise.resolve(!pids.some(isAlive)));
    expect(await readdir(folder)).toEqual([]);
    expect((await run(["down"]).ended).code).toBe(8);
  });

  test("up and the welcome page name make console where the console is not built", async () => {
    const words = ["up", "--detach", "--port-base", "0", "--regions", "eu"];
    const { out } = await run(words, "", { MERIDIAN_CONSOLE_DIR: folder }).ended;
    const url = /console +(\S+)/.exec(out)?.[1] ?? "";
    const page = await (await fetch(url, { headers: { accept: "text/html" } })).text();
    await run(["down"]).ended;

    for (const shown of [out, page]) expect(shown).toContain("not built: run make console");
  });

  test("up stops cleanly on SIGINT, and at once on a second one, and leaves nothing behind either way", async () => {
    for (const isHurried of [false, true]) {
      const { child, ended } = run([
        "up",
        "--background",
        "--port-base",
        "0",
        "--regions",
        "eu,us",
        "--latency",
        "none",
      ]);
      await eventually(isUp);
      const { nodes } = await statusOf();

      child.kill("SIGINT");
      if (isHurried) {
        await once(child.stderr, "data");
        child.kill("SIGINT");
      }
      const { code } = await ended;

      // A lab without latency may be down before the second signal comes.
      expect(isHurried ? [0, 130] : [0]).toContain(code);
      await eventually(async () => await Promise.resolve(!nodes.some(({ pid = 0 }) => isAlive(pid))));
      expect(await readdir(folder)).toEqual([]);
    }
  });

  test("that is killed takes its nodes with it, and the next one replaces what it left behind", async () => {
    const { child, ended } = run(["up", "--background", "--port-base", "0", "--regions", "eu", "--latency", "none"]);
    await eventually(isUp);
    const { nodes } = await statusOf();
    child.kill("SIGKILL");
    await ended;
    await eventually(async () => await Promise.resolve(!nodes.some(({ pid = 0 }) => isAlive(pid))));

    const next = await run(["up", "--port-base", "0", "--regions", "eu"], "quit\n").ended;

    expect(next.code).toBe(0);
  });

  test("moves all its ports together, and says so, when one of the default ports is in use", async () => {
    const { control: taken, reservation } = await anyPorts(0);
    const stranger: Server = createServer();
    stranger.listen(taken, LOOPBACK);
    await once(stranger, "listening");
    await reservation.disposeAsync();

    const { code, out } = await run(
      ["up", "--port-base", String(taken - 1), "--regions", "eu", "--latency", "none"],
      "quit\n",
    ).ended;
    stranger.close();

    expect(code).toBe(0);
    expect(out).toMatch(/ports {4}moved by \d+, because a default port is in use/);
  });
});
