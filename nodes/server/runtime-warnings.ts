/** Tells the operator, at the start, when the Node in use is worse than the one that this release is tested with. */
import { isOlderVersion, NODE_VERSION } from "../../shared/version.ts";
import { canStopParser } from "../http/request/probe-parser.ts";
import type { Telemetry } from "../ports/telemetry.ts";

export async function warnAboutRuntime(telemetry: Pick<Telemetry, "log">, nodeVersion: string): Promise<void> {
  const fields = { nodeVersion, path: process.execPath };
  if (isOlderVersion(nodeVersion, NODE_VERSION)) {
    const hint = `run Meridian on Node ${NODE_VERSION} or later`;
    telemetry.log("warn", "this version of Node is outdated, and may lack security fixes", { ...fields, hint });
  }
  if (!(await canStopParser())) {
    const hint = `run Meridian on Node ${NODE_VERSION}, or behind a proxy that buffers requests`;
    const event = "this version of Node weakens the limits on floods of requests and chunks";
    telemetry.log("warn", event, { ...fields, hint });
  }
}
