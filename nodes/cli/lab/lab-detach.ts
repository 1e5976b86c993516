/** Starts a lab in a detached process, and waits until it reports ready. */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";

import { isJsonObject } from "../../../shared/encoding/json.ts";
import { START_FILE } from "../../../shared/package-files.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { printResult } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { detachedText } from "./lab-banner.ts";
import { findLab } from "./lab-control.ts";
import { runSamples } from "./samples.ts";
import type { UpOptions } from "./up-options.ts";

const MAIN = fileURLToPath(START_FILE);

export async function startDetachedLab(options: UpOptions, session: Session): Promise<void> {
  const { regions, latency, portBase, keep } = options;
  const args = ["--regions", regions, "--latency", latency, "--port-base", portBase];
  if (keep !== undefined) args.push("--keep", keep);
  if (options.secure === true) args.push("--secure");
  if (options.front === true) args.push("--front");
  if (options.scan === true) args.push("--scan");
  const child = spawn(process.execPath, [MAIN, "lab", "up", "--background", ...args], {
    detached: true,
    stdio: ["ignore", "ignore", "ignore", "ipc"],
  });
  session.signal.addEventListener("abort", () => child.kill("SIGTERM"));
  const message = await firstMessage(child);
  if (!isJsonObject(message) || message["ready"] !== true) {
    throw startError(isJsonObject(message) ? message["failed"] : undefined);
  }
  if (child.connected) child.disconnect();
  child.unref();

  const status = await (await findLab(session))?.status(session.signal);
  if (status === undefined) throw startError("it was stopped again at once");
  const samples = options.samples === true ? await runSamples(status, session) : "";
  session.signal.throwIfAborted();
  await printResult(session, options.format, { value: status, text: samples + detachedText(status) });
}

/** Returns the first message of the process; `undefined` when it ends without one. */
async function firstMessage(child: ChildProcess): Promise<unknown> {
  return await new Promise((resolve, reject) => {
    child.once("message", resolve);
    child.once("exit", () => resolve(undefined));
    child.once("error", reject);
  });
}

function startError(reason: unknown): CliError {
  return new CliError({
    exitCode: EXIT.failed,
    what: `the lab did not start: ${typeof reason === "string" ? reason : "its process exited"}`,
    hint: "run meridian lab up without --detach to see more",
  });
}
