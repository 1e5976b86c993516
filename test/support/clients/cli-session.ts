/** Runs the command line inside the test's own process, and captures its output. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { PassThrough } from "node:stream";

import { startControl } from "../../../cluster-sim/lab/control.ts";
import type { Lab } from "../../../cluster-sim/lab/lab.ts";
import type { Load } from "../../../cluster-sim/lab/load.ts";
import { writeLabState } from "../../../cluster-sim/lab/state-file.ts";
import { runCli } from "../../../nodes/cli/run-cli.ts";
import type { Session } from "../../../nodes/cli/terminal/session.ts";

export type Typed = {
  readonly exitCode: number;
  /** Standard output. */
  readonly out: string;
  /** Standard error. */
  readonly err: string;
};

export type TypedIn = {
  readonly environment?: Readonly<Record<string, string>>;
  readonly isTerminal?: boolean;
  /** All of standard input; without it, the input stays open and empty. */
  readonly input?: string | Uint8Array;
  readonly signal?: AbortSignal;
  /** Receives standard output while the command runs. */
  readonly onOut?: (text: string) => void;
  /** The same for standard error. */
  readonly onErr?: (text: string) => void;
};

/** Runs `meridian` with `words`. It finds no lab of the machine unless `environment` names one. */
export async function type(
  words: readonly string[],
  { environment = {}, isTerminal = false, input, signal, onOut, onErr }: TypedIn = {},
): Promise<Typed> {
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  const write = (data: string | Uint8Array): void => {
    out.push(Buffer.from(data));
    onOut?.(Buffer.from(data).toString("utf8"));
  };
  const writeErr = (data: string | Uint8Array): void => {
    err.push(Buffer.from(data));
    onErr?.(Buffer.from(data).toString("utf8"));
  };
  const session: Session = {
    out: { write, isTerminal, columns: 100 },
    err: { write: writeErr, isTerminal, columns: 100 },
    input: input === undefined ? new PassThrough() : Object.assign(new PassThrough().end(input), { isTTY: isTerminal }),
    environment: { MERIDIAN_LAB_STATE: "/nonexistent/lab.json", ...environment },
    signal: signal ?? new AbortController().signal,
  };
  const exitCode = await runCli(words, session);
  return { exitCode, out: Buffer.concat(out).toString("utf8"), err: Buffer.concat(err).toString("utf8") };
}

/** Runs `drill` on the test's own `lab`, as if from another terminal. Its files are written to `folder`. */
export async function typeDrill(
  drill: object,
  { lab, load, folder }: { readonly lab: Lab; readonly load: Load; readonly folder: string },
  format?: "json",
): Promise<Typed> {
  const file = join(folder, "drill.yaml");
  await writeFile(file, JSON.stringify(drill));
  const control = await startControl(lab.ports.control, { lab, load, onDown: () => undefined });
  try {
    const environment = { MERIDIAN_LAB_STATE: join(folder, "lab.json") };
    await writeLabState(environment, { pid: process.pid, control: control.address, nodes: lab.nodes });
    return await type(["lab", "drill", file, ...(format === undefined ? [] : ["--format", format])], { environment });
  } finally {
    await control.close();
  }
}
