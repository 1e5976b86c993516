/** The results of a run. They are written after every cell, so that a run which breaks off keeps what it has measured. */
import { mkdir, writeFile } from "node:fs/promises";
import { availableParallelism, cpus } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { inspect } from "node:util";
import { chartOf } from "./chart.ts";
import { type CellResult, type Judgement, lineOf, linesOf, linesOfWan, type WanResult } from "./results.ts";

type Settings = { readonly folder: string; readonly rounds: number; readonly seconds: number };

/** This machine cannot run a cell. The message says why. */
export class SkippedCell extends Error {
  override readonly name = "SkippedCell";
}

export class Report {
  readonly #settings: Settings;
  readonly #say: (...lines: readonly string[]) => void;
  readonly #results: (CellResult | WanResult)[] = [];
  readonly #solo: Judgement[] = [];
  readonly #failures: string[] = [];

  constructor(settings: Settings, say: (...lines: readonly string[]) => void) {
    this.#settings = settings;
    this.#say = say;
  }

  get hasFailed(): boolean {
    return this.#failures.length > 0;
  }

  /** Every judgement, then every failure. */
  get summary(): readonly string[] {
    const judgements = [...this.#solo, ...this.#results.flatMap((result) => result.judgements)];
    return [...judgements.map(lineOf), ...this.#failures];
  }

  async keep(result: CellResult | WanResult): Promise<void> {
    this.#results.push(result);
    await this.#write();
  }

  async keepSolo(judgements: readonly Judgement[]): Promise<void> {
    this.#solo.push(...judgements);
    await this.#write();
  }

  /** Records a failure of `work` instead of throwing it, so that the cells after it still run. */
  async attempt(name: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (cause) {
      if (cause instanceof SkippedCell) return this.#say(`${name} is skipped: ${cause.message}`);
      this.#say(`${name} failed: ${inspect(cause)}`);
      this.#failures.push(`${name}\tFAILED\t${String(cause).split(/\r?\n/)[0]}`);
      await this.#write();
    }
  }

  async #write(): Promise<void> {
    const { folder, rounds, seconds } = this.#settings;
    const [results, starts, failures] = [this.#results, this.#solo, this.#failures];
    const machine = `${availableParallelism()} × ${cpus()[0]?.model ?? "a processor"}`;
    const at = new Date().toISOString();
    const json = { at, machine, node: process.version, rounds, seconds, starts, results, failures };
    const lines = results.flatMap((result) => ("entries" in result ? linesOf(result) : linesOfWan(result)));
    const subtitle = `${at.slice(0, 10)}, ${availableParallelism()} cores shared with the loader; median and range`;
    await mkdir(folder, { recursive: true });
    await writeFile(join(folder, "results.json"), `${JSON.stringify(json, undefined, 2)}\n`);
    await writeFile(join(folder, "results.txt"), `${[...starts.map(lineOf), ...lines, ...failures].join("\n")}\n`);
    await writeFile(join(folder, "results.svg"), chartOf(results, subtitle));
  }
}
