/** Types the tutorial into one shell, and compares what each block prints with the output that follows it. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { PROJECT, run } from "../support/deploy/programs.ts";
import { codeBlocks } from "../support/manual/markdown.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const ADDRESS = /127\.0\.0\.1:\d+/g;
const END_OF_STEP = "end-of-step";
/** Stops the nodes that a failed step leaves, and lets the test report that step. */
const PROLOGUE = "exec 2>&1\ntrap 'set +e; kill $(jobs -p); wait; exit 0' EXIT\n";

async function onFreePorts(text: string): Promise<string> {
  const ports = new Map<string, number>();
  for (const address of new Set(text.match(ADDRESS))) ports.set(address, await reservedPort());
  return text.replaceAll(ADDRESS, (address) => `127.0.0.1:${ports.get(address)}`);
}

/** Matches output that has these lines in this order. */
function patternOf(shown: string): RegExp {
  const lines = shown.split("\n").filter((line) => line !== "");
  const patterns = lines.map((line) => `^${RegExp.escape(line).replaceAll("…", ".*")}$`);
  return new RegExp(patterns.join("[^]*"), "m");
}

test("the tutorial's commands work as written, and print what it shows", needs("curl"), async () => {
  const { path: home, remove } = await temporaryFolder();
  onTestFinished(remove);
  const blocks = codeBlocks(await onFreePorts(await readFile(join(PROJECT, "docs/tutorial.md"), "utf8")));
  const steps = blocks.flatMap(({ language, text }, index) => {
    const next = blocks[index + 1];
    return language === "sh" ? { commands: text, shown: next?.language === "text" ? next.text : "" } : [];
  });
  const script = PROLOGUE + steps.map(({ commands }) => `${commands}echo ${END_OF_STEP}\n`).join("");

  const { stdout } = await run("bash", ["-ec", script], {
    env: { HOME: home, MERIDIAN_LAB_STATE: join(home, "none") },
  });

  const printed = stdout.split(END_OF_STEP);
  expect(script).toContain("meridian restore");
  expect(printed.length - 1, printed.at(-1)).toBe(steps.length);
  for (const [index, { shown }] of steps.entries()) expect(printed[index]).toMatch(patternOf(shown));
});
