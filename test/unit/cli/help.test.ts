import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { COMMANDS } from "../../../nodes/cli/commands.ts";
import { manualPath } from "../../../nodes/cli/terminal/manual.ts";
import { parseDuration } from "../../../shared/units.ts";
import { type } from "../../support/clients/cli-session.ts";

/** Names of the commands that a help text lists. */
function subcommandsIn(help: string): readonly string[] {
  const [, listed = ""] = /\nCommands:\n((?: {2}.+\n)+)/.exec(help) ?? [];
  return [...listed.matchAll(/^ {2}([a-z-]+)/gm)].flatMap(([, name]) =>
    name === undefined || name === "help" ? [] : name,
  );
}

const lines: (readonly string[])[] = [];
for (const { name } of COMMANDS) {
  lines.push([name]);
  const { out } = await type([name, "--help"]);
  for (const subcommand of subcommandsIn(out)) lines.push([name, subcommand]);
}

describe("--help", () => {
  test("alone lists every command by subject and explains the exit codes", async () => {
    const { exitCode, out, err } = await type(["--help"]);

    expect({ exitCode, err }).toEqual({ exitCode: 0, err: "" });
    expect([...out.matchAll(/^ {2}([a-z-]+) {2}/gm)].map(([, name]) => name)).toEqual(COMMANDS.map(({ name }) => name));
    expect(out).toMatch(/\nImages:\n {2}push .*\nCluster:\n {2}status /s);
    expect(out).toContain("Exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 denied, 5 conflict");
  });

  test("covers the commands of the published interface", () => {
    expect(lines.map((words) => words.join(" "))).toEqual(
      expect.arrayContaining([
        "serve",
        "config",
        "config check",
        "config schema",
        "config print",
        "push",
        "pull",
        "copy",
        "tag",
        "digest",
        "inspect",
        "rm",
        "tags",
        "history",
        "status",
        "members",
        "verify",
        "release",
        "lag",
        "replication",
        "wait",
        "lab",
        "lab up",
        "lab down",
        "lab status",
        "lab drill",
        "lab cut",
        "lab half-open",
        "lab reset",
        "lab slow",
        "lab heal",
        "lab kill",
        "lab stop",
        "lab pause",
        "lab resume",
        "lab restart",
        "lab load",
        "version",
      ]),
    );
  });

  test.each(lines.map((words) => [words.join(" "), words] as const))("of %s has an example", async (name, words) => {
    const { exitCode, out } = await type([...words, "--help"]);

    expect(exitCode).toBe(0);
    expect(out).toMatch(new RegExp(`\\nExamples:\\n(?:.*\\n)*  \\$ .*meridian ${name}`));
  });

  test("shows a default value as it is typed", async () => {
    const texts = await Promise.all(lines.map(async (words) => (await type([...words, "--help"])).out));
    const defaults = texts.flatMap((text) => [...text.matchAll(/<duration>[^<]*?default:\s+(\S+)\)/g)]);

    expect(defaults.length).toBeGreaterThan(10);
    expect(defaults.filter(([, told = ""]) => parseDuration(told) === undefined)).toEqual([]);
  });

  test.each(lines.map((words) => [words.join(" "), words] as const))(
    "of %s fits a terminal of 130 columns",
    async (_, words) => {
      const { out } = await type([...words, "--help"]);

      expect(out.split("\n").filter((line) => line.length > 130)).toEqual([]);
    },
  );
});

test.each([
  ["help", "--help"],
  ["help push", "push --help"],
  ["help config check", "config check --help"],
  ["help psuh", "psuh"],
  ["--version", "version"],
])("meridian %s is the same as meridian %s", async (alias, words) => {
  expect(await type(alias.split(" "))).toEqual(await type(words.split(" ")));
});

test("--help and a hint name pages of the manual by a path that works in any directory", async () => {
  const docs = fileURLToPath(new URL("../../../docs/", import.meta.url));

  expect((await type(["--help"])).out).toContain(`The manual is in ${docs}\n`);
  expect(manualPath("docs/policy.md")).toBe(`${docs}policy.md`);
});

describe("completion", () => {
  test.each([
    ["pu", "push\npull\n"],
    ["config sch", "schema\n"],
    ["pull --plat", "--platform\n"],
    ["wait app:1 --level ", "known\npullable\nresident\n"],
    ["completion z", "zsh\n"],
    ["push ./", ""],
  ])("of %j offers %j", async (line, out) => {
    expect(await type(["__complete", ...line.split(" ")])).toEqual({ exitCode: 0, out, err: "" });
  });

  test("works in bash", { timeout: 30_000 }, async () => {
    const meridian = fileURLToPath(new URL("../../../nodes/cli/meridian", import.meta.url));
    const { out: script } = await type(["completion", "bash"]);
    const pressTab = 'COMP_WORDS=(meridian version --format j); COMP_CWORD=3; _meridian "$0"; echo "$COMPREPLY"';

    expect((await promisify(execFile)("bash", ["-c", `${script}${pressTab}`, meridian])).stdout).toBe("json\n");
  });
});

test("make alone lists every target with all its parameters", async () => {
  const top = fileURLToPath(new URL("../../..", import.meta.url));
  const makefile = await readFile(join(top, "Makefile"), "utf8");
  const targets = [...makefile.matchAll(/^([a-z0-9-]+):.*?## (.+)$/gm)].filter(([, name]) => name !== "help");

  const { stdout } = await promisify(execFile)("make", ["--no-print-directory"], { cwd: top });

  expect(stdout.trimEnd().split("\n")).toEqual(
    targets.map(([, name = "", what = ""]) => `  make ${name.padEnd(11)} ${what}`),
  );
});
