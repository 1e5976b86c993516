import { execFile } from "node:child_process";
import type { Log } from "../telemetry/log.ts";
import { setCloseOnExec } from "./close-on-exec.ts";

/** Ends the start of a unit with `Type=notify`. Through a program, because Node has no Unix datagram sockets. */
export function notifySystemd(env: NodeJS.ProcessEnv, log: Log): void {
  if (env["NOTIFY_SOCKET"] === undefined) return;
  setCloseOnExec();
  execFile("systemd-notify", ["--ready"], { env }, (error) => {
    if (error !== null) log.log("warn", "cannot tell systemd that the node listens", { problem: error.message });
  });
}
