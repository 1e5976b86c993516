/** Types the manual's commands on machines that run real systemd. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { PROJECT } from "./programs.ts";
import type { SystemdContainer } from "./systemd-container.ts";

/** Returns the first block of commands or YAML in the page that contains `words`. */
export async function blockOf(page: string, words: string): Promise<string> {
  const text = await readFile(join(PROJECT, "docs", page), "utf8");
  const block = text.match(/(?<=```(?:sh|bash|yaml)\n)[^`]+/g)?.find((commands) => commands.includes(words));
  if (block === undefined) throw new Error(`${page} has no command with ${words}`);
  return block;
}

/** Types each command on the machine that the comment above it names, leaving out the third region. */
export async function typeOn(machines: Readonly<Record<string, SystemdContainer>>, block: string): Promise<string> {
  let printed = "";
  for (const [, name = "", lines = ""] of block.matchAll(/# on (\w+).*\n([^#]*)/g)) {
    const machine = machines[name];
    if (machine === undefined || lines.includes("ap-1")) continue;
    const token = /mjoin1_\S+/.exec(printed)?.[0] ?? "";
    printed += await machine.shell(lines.replace("TOKEN", token));
  }
  return printed;
}
