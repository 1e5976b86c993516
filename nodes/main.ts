/** Process entry point: sets up streams, signals and the exit code, and runs the CLI. */
import { openSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { WriteStream } from "node:tty";

import { runCli } from "./cli/run-cli.ts";
import { EXIT } from "./cli/terminal/cli-error.ts";
import type { Session, Sink } from "./cli/terminal/session.ts";
import { codeOf } from "./platform/system/system-error.ts";

const COLUMNS_DEFAULT = 100;
const STDERR_FLUSH_MS_MAX = 1_000;

/** Ignores EPIPE, as when piped to `head`. Any other failure to write stdout fails the command. */
process.stdout.on("error", (cause) => {
  if (codeOf(cause) === "EPIPE") return;
  process.stderr.write(`meridian: the result could not be written: ${codeOf(cause) ?? cause.message}\n`);
  process.exit(EXIT.failed);
});
/** A command does not fail because its messages cannot be written. */
process.stderr.on("error", () => undefined);

function sinkOf(stream: NodeJS.WriteStream): Sink {
  return {
    write: (data) => void stream.write(data),
    isTerminal: stream.isTTY,
    columns: stream.isTTY ? stream.columns : COLUMNS_DEFAULT,
  };
}

function openTerminal(): Sink | undefined {
  try {
    return sinkOf(new WriteStream(openSync("/dev/tty", "r+")));
  } catch {
    return undefined;
  }
}

async function flush(stream: NodeJS.WriteStream): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<undefined>();
  stream.write("", () => resolve(undefined));
  await promise;
}

/** Aborts at the first signal, so that the command can stop gracefully. The second one ends the process at once. */
function handleSignals(): Pick<Session, "signal" | "onHangup"> {
  const stop = new AbortController();
  const onSignal = (): void => {
    if (stop.signal.aborted) process.exit(EXIT.interrupted);
    stop.abort();
  };
  process.on("SIGINT", onSignal);
  process.on("SIGTERM", onSignal);
  process.on("SIGHUP", onSignal);
  const onHangup = (listener: () => void): void => void process.on("SIGHUP", listener).off("SIGHUP", onSignal);
  return { signal: stop.signal, onHangup };
}

const session: Session = {
  out: sinkOf(process.stdout),
  err: sinkOf(process.stderr),
  // Opening standard input loads modules that few commands need.
  get input() {
    return process.stdin;
  },
  openTerminal,
  environment: process.env,
  ...handleSignals(),
};

const exitCode = await runCli(process.argv.slice(2), session);
// Exiting before stdout is flushed would truncate the output in a pipe.
await flush(process.stdout);
// Flush stderr too, with a timeout: a stalled reader must not keep the process alive.
await Promise.race([flush(process.stderr), pause(STDERR_FLUSH_MS_MAX)]);
// Exit without closing what the command left open: Node's own clean-up has been seen to hang on it.
process.exit(exitCode);
