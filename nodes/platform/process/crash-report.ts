import { constants, openSync, writeFileSync } from "node:fs";

import { PRIVATE_FILE } from "../files/directories.ts";

/**
 * Writes Node's diagnostic report: the stacks, heaps and open handles of all threads, and the limits of the process. It
 * replaces the last one, so that a node that crashes again and again does not fill its disk. Never throws.
 */
export function writeCrashReport(path: string, cause: unknown): void {
  try {
    // Avoids a reverse DNS lookup for every open socket.
    Object.assign(process.report, { excludeNetwork: true });
    const report = process.report.getReport(cause instanceof Error ? cause : undefined);
    const flag = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_NOFOLLOW;
    writeFileSync(openSync(path, flag, PRIVATE_FILE), JSON.stringify(report, withoutEnvironment, 2));
  } catch {
    // A disk failure may have caused the crash. The original error is in the log.
  }
}

/** The environment may hold secrets. Node's `excludeEnv` leaves it in the reports of other threads. */
function withoutEnvironment(key: string, value: unknown): unknown {
  return key === "environmentVariables" ? undefined : value;
}
