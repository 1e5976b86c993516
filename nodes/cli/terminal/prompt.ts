/** Questions to the user. They go to standard error, so that standard output has only results. */
import { createInterface } from "node:readline/promises";
import { Writable } from "node:stream";
import { CliError, EXIT } from "./cli-error.ts";
import type { Session } from "./session.ts";

export function isInteractive(session: Session): boolean {
  return session.input.isTTY === true && session.err.isTerminal;
}

/**
 * Asks a yes-or-no question on a terminal. A script, or a user who gave `--yes`, is not asked.
 * @throws {CliError} unless the user agrees.
 */
export async function confirm(session: Session, question: string, isConfirmed: boolean | undefined): Promise<void> {
  if (isConfirmed === true || !isInteractive(session)) return;
  if (/^y(?:es)?$/i.test((await askLine(session, `${question} [y/N] `)).trim())) return;
  throw new CliError({ exitCode: EXIT.failed, what: "cancelled; nothing was changed", hint: "answer y, or add --yes" });
}

/** Returns the next line of input, or the empty string when the input ends first. */
export async function askLine(session: Session, prompt: string, { isSecret = false } = {}): Promise<string> {
  const { input, signal } = session;
  // In terminal mode readline does the echoing, so discarding its output hides a password.
  const output = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input, output, signal, terminal: isSecret });
  session.err.write(prompt);
  try {
    const line = await lines[Symbol.asyncIterator]().next();
    signal.throwIfAborted();
    return line.done === true ? "" : line.value;
  } finally {
    lines.close();
    if (isSecret) session.err.write("\n");
  }
}
