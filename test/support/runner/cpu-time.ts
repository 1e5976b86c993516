/** Runs before every test file, and measures its CPU time. A file that takes much longer than that is waiting. */
import { readFileSync } from "node:fs";
import process from "node:process";
import { afterAll } from "vitest";

const TICKS_PER_SECOND = 100;

/** Only Linux tells this, as `cutime` and `cstime`. Source: proc_pid_stat(5). */
function secondsOfEndedChildren(): number {
  if (process.platform !== "linux") return 0;
  const stat = readFileSync("/proc/self/stat", "utf8");
  const fieldsAfterName = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  const [user, system] = fieldsAfterName.slice(13, 15);
  return (Number(user) + Number(system)) / TICKS_PER_SECOND;
}

function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6 + secondsOfEndedChildren();
}

const before = cpuSeconds();
// oxlint-disable-next-line eslint/no-empty-pattern -- the runner reads the wanted fixtures from this pattern
afterAll(({}, file) => {
  Object.assign(file.meta, { cpuSeconds: cpuSeconds() - before });
});
