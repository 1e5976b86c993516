/** Questions to the user. They never go to standard output, which has only results. */
import { createInterface } from "node:readline/promises";
import { Writable } from "node:stream";
import { CliError, EXIT, usageError } from "./cli-error.ts";
import type { Session, Sink } from "./session.ts";
import { safeText } from "./table.ts";

export function isInteractive(session: Session): boolean {
  return session.input.isTTY === true && session.err.isTerminal;
}

/** Whether `confirm` asks: standard input is a terminal, wherever the output goes, and `--yes` was not given. */
export function willAsk(session: Session, isConfirmed: boolean | undefined): boolean {
  return isConfirmed !== true && session.input.isTTY === true;
}

/**
 * Writes `plan` to standard error, and asks a yes-or-no question if `willAsk`. If standard error is redirected, the
 * person gets both on the controlling terminal.
 * @throws {CliError} unless the person agrees.
 */
export async function confirm(
  session: Session,
  question: string,
  isConfirmed: boolean | undefined,
  plan = "",
): Promise<void> {
  if (!willAsk(session, isConfirmed)) return session.err.write(plan);
  const isRedirected = !session.err.isTerminal;
  const screen = isRedirected ? session.openTerminal?.() : session.err;
  if (screen === undefined) {
    const what = "standard error is redirected, and there is no /dev/tty to ask on; cancelled";
    throw usageError(what, "leave standard error on the terminal, or add --yes");
  }

  const answer = await askLine({ ...session, err: screen }, `${plan}${safeText(question)} [y/N] `);
  // Only now, because `tee` would print it over the question.
  if (isRedirected) session.err.write(plan);
  if (/^y(?:es)?$/i.test(answer.trim())) return;
  throw new CliError({ exitCode: EXIT.failed, what: "cancelled; nothing was changed", hint: "answer y, or add --yes" });
}

/** Returns what `write` prints on either stream, to be passed to `confirm` as the plan. */
export async function capturePlan(session: Session, write: (session: Session) => Promise<void>): Promise<string> {
  const parts: Buffer[] = [];
  const sink: Sink = { ...session.err, isTerminal: false, write: (data) => void parts.push(Buffer.from(data)) };
  await write({ ...session, out: sink, err: sink });
  return Buffer.concat(parts).toString();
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
