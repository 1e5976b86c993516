import type { Telemetry } from "../ports/telemetry.ts";

/** For a command that uses a node's stores: it reports by its own output. */
export const NO_TELEMETRY: Telemetry = { log() {}, count() {}, set() {}, observe() {} };
