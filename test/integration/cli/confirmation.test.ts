/** Which commands ask a person first, and how the question reaches a real terminal. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { BackupDirectory } from "../../../nodes/cli/backup/backup-directory.ts";
import { type TypedIn, type } from "../../support/clients/cli-session.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { startTestNode } from "../../support/test-node.ts";

const LAUNCHER = join(import.meta.dirname, "../../../nodes/cli/meridian");
const PTY_PROGRAM = "script";
const IMMUTABLE = 'immutable: [{ match: "prod/**", tags: "v*" }]\n';
const QUESTION = "Apply this policy? [y/N] ";
const DECLINE = { isTerminal: true, input: "n\n" };

const [node, folder] = [await startTestNode(), await temporaryFolder()];
afterAll(async () => await node[Symbol.asyncDispose]());
afterAll(folder.remove);
const environment = { MERIDIAN_SERVER: `${node.client.host}:${node.client.port}` };
await writeFile(join(folder.path, "retention.yaml"), 'retention: [{ match: "**", keepImages: 1 }]\n');

async function meridian(line: string, options?: TypedIn) {
  return await type(line.split(" "), { environment, ...options });
}

async function isProtected(): Promise<boolean> {
  return (await meridian("policy show")).out.includes("immutable");
}

/** Runs `line` in bash on a pseudo-terminal. `apply` stands for the command that would remove `IMMUTABLE`. */
function onTerminal(line: string) {
  const env = { ...process.env, ...environment, SHELL: "/bin/bash" };
  const command = `set -o pipefail; ${line.replace("apply", `'${LAUNCHER}' policy apply retention.yaml`)}`;
  const child = spawn(PTY_PROGRAM, ["--quiet", "--return", "--command", command, "/dev/null"], {
    cwd: folder.path,
    env,
  });
  onTestFinished(() => void child.kill());
  const closed = once(child, "close");
  let screen = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    screen += text;
  });
  return {
    press: (keys: string) => child.stdin.write(keys),
    shows: async (text: string) => {
      await expect.poll(() => screen, { timeout: 60_000 }).toContain(text);
      return screen;
    },
    exitCode: async (): Promise<unknown> => (await closed)[0],
  };
}

describe("on a terminal, with the output redirected", needs(PTY_PROGRAM), () => {
  beforeEach(async () => {
    expect((await meridian("policy apply -", { input: IMMUTABLE })).exitCode).toBe(0);
  });

  test.each([
    ["n", "apply 2>&1 | tee log", "n\n", 1],
    ["the end of input", "apply >log 2>&1", "\u0004", 1],
    ["Ctrl-C", "exec apply >log 2>&1", "\u0003", 130],
  ])("the plan is shown, and %s applies nothing", async (_, line, keys, exitCode) => {
    const terminal = onTerminal(line);
    expect(await terminal.shows(QUESTION)).toContain("removes protections");

    terminal.press(keys);

    expect([await terminal.exitCode(), await isProtected()]).toEqual([exitCode, true]);
  });

  test("--quiet hides no plan, the log has it too, and standard output has only the result", async () => {
    const terminal = onTerminal("apply --quiet --format json >out 2>log");
    expect(await terminal.shows(QUESTION)).toContain("removes protections");

    terminal.press("y\n");

    expect([await terminal.exitCode(), await isProtected()]).toEqual([0, false]);
    expect(JSON.parse(await readFile(join(folder.path, "out"), "utf8"))).toMatchObject({ changed: true });
    expect(await readFile(join(folder.path, "log"), "utf8")).toContain("REGION");
  });

  test("a background job stops at its question, and takes the answer in the foreground", async () => {
    const terminal = onTerminal("set -m; apply >log 2>&1 & wait; echo stopped; fg");
    await terminal.shows(QUESTION);

    terminal.press("n\n");

    await terminal.shows("stopped");
    expect([await terminal.exitCode(), await isProtected()]).toEqual([1, true]);
  });

  test("without /dev/tty the command refuses, unless standard error is the terminal", async () => {
    expect(await onTerminal("setsid --wait apply >log 2>&1").exitCode()).toBe(2);
    expect(await readFile(join(folder.path, "log"), "utf8")).toContain("add --yes");
    expect(await isProtected()).toBe(true);

    const terminal = onTerminal("setsid --wait apply >log");
    await terminal.shows(QUESTION);
    terminal.press("y\n");
    expect([await terminal.exitCode(), await isProtected()]).toEqual([0, false]);
  });

  test.each(["apply --yes >log 2>&1", "apply </dev/null"])("%s is not asked", async (line) => {
    expect([await onTerminal(line).exitCode(), await isProtected()]).toEqual([0, false]);
  });
});

test.each([
  ["user rm alice", "Remove the user alice"],
  ["robot rm ci", "Remove the robot ci"],
  ["robot renew ci --overlap 0", "Revoke"],
  ["group rm team-a", "Remove the group team-a"],
  ["access rotate-key", "End all sessions"],
  ["in-use rm prod", "Remove the list prod"],
  ["release 01a00cc2937126aa", "Merge"],
])("%s asks a person, but neither a script nor with --yes", async (line, question) => {
  const declined = await meridian(line, DECLINE);

  expect(declined).toEqual({ exitCode: 1, out: "", err: expect.stringMatching(`^${question}.*y/N.*cancelled`) });
  for (const unasked of [await meridian(line), await meridian(`${line} --yes`, DECLINE)]) {
    expect(unasked.err).not.toMatch(/y\/N|cancelled|unknown option/);
  }
});

test.each(["robot renew ci", "group rm team-a alice"])("%s can be made good, and does not ask", async (line) => {
  expect((await meridian(line, DECLINE)).err).not.toContain("y/N");
});

test("backup --keep names the snapshots that it would remove, and keeps them and the new one on a no", async () => {
  const directory = new BackupDirectory(join(folder.path, "backups"));
  const line = `backup ${directory.root} --keep 1 --quiet`;
  expect(await meridian(line, DECLINE)).toMatchObject({ exitCode: 0, err: "" });
  const [first = ""] = await directory.names();

  expect(await meridian(line, DECLINE)).toMatchObject({ exitCode: 1, err: expect.stringContaining(first) });
  expect(await directory.names()).toHaveLength(2);

  expect((await meridian(line, { isTerminal: true, input: "y\n" })).exitCode).toBe(0);
  expect(await meridian(`${line} --yes`, DECLINE)).toMatchObject({ exitCode: 0, err: "" });
  expect(await directory.names()).toHaveLength(1);
});
