/** Tests the watchdog from another process, because it ends its own. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { open } from "node:fs/promises";
import { text } from "node:stream/consumers";
import { describe, expect, test } from "vitest";
import { needs } from "../../support/runner/requirements.ts";

const WATCHDOG = new URL("../../../nodes/platform/process/watchdog.ts", import.meta.url).href;

type Ended = { readonly code: number | null; readonly signal: string | null; readonly said: string };

/** Runs `what` in a process that may block for a second. Returns how the process ends. */
async function watched(
  what: string,
  standardError: "pipe" | number = "pipe",
  wrapper: readonly string[] = [],
): Promise<Ended> {
  const script = `import { startWatchdog } from ${JSON.stringify(WATCHDOG)};
    import { spawn } from "node:child_process";
    startWatchdog({ blockedMsMax: 1_000, log: console.error });
    const block = (ms) => { for (const end = performance.now() + ms; performance.now() < end; ); };
    ${what}`;
  const [program, ...args] = [...wrapper, process.execPath, "--input-type=module", "--eval", script];
  const child = spawn(program, args, {
    stdio: ["ignore", "ignore", standardError],
  });
  const words = child.stderr === null ? "" : text(child.stderr);
  const [said, [code, signal]] = await Promise.all([words, once(child, "exit")]);
  return { code, signal, said };
}

describe("the watchdog", () => {
  test("kills a process whose event loop is blocked, and says why", async () => {
    const { signal, said } = await watched("setTimeout(() => block(60_000), 100);");

    expect(signal).toBe("SIGKILL");
    expect(JSON.parse(said)).toMatchObject({
      level: "fatal",
      event: "the event loop was blocked for 1 s: the process exits, to be restarted",
    });
  });

  test("ends it even as PID 1 of a container", needs("mounts"), async () => {
    const blocked = "if (process.pid === 1) setTimeout(() => block(20_000), 100);";

    expect(await watched(blocked, "pipe", ["unshare", "--pid", "--fork"])).toMatchObject({ code: 137 });
  });

  test("kills it even if its last message cannot be written", async () => {
    await using full = await open("/dev/full", "w");

    expect(await watched("setTimeout(() => block(60_000), 100);", full.fd)).toMatchObject({ signal: "SIGKILL" });
  });

  test("spares a process that is busy but still turns its event loop now and then", async () => {
    const busy =
      "let turns = 0; const turn = () => { block(150); turns += 1; if (turns < 12) setTimeout(turn, 60); }; turn();";

    expect(await watched(busy)).toEqual({ code: 0, signal: null, said: "" });
  });

  test("spares a process that was suspended as a whole for longer", async () => {
    const stopped = `setTimeout(() => {
      spawn("sh", ["-c", \`sleep 2; kill -CONT \${process.pid}\`], { stdio: "ignore" }).unref();
      process.kill(process.pid, "SIGSTOP");
      setTimeout(() => process.exit(0), 300);
    }, 100);`;

    expect(await watched(stopped)).toEqual({ code: 0, signal: null, said: "" });
  });
});
