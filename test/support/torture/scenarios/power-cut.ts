/**
 * The power-cut loop: start the store, compare it with the oracle, put it under load, cut its power, and repeat.
 *
 * Random cuts under load hardly find a missing sync of a folder, because on ext4 any client's fsync commits everybody's
 * earlier renames and unlinks. So half of the cuts are *sharp*: all clients but one are idle, and the power is cut in
 * the same turn of the event loop in which the acknowledgement of that one arrives. Sharp cuts take turns among all
 * kinds of operation.
 *
 * A *kill* run ends only the process. It finds what a crash of the process can show; run against the toy stores, it
 * also shows how much that misses.
 */
import { setTimeout as delay } from "node:timers/promises";

import { Prng } from "../../../../cluster-sim/prng.ts";
import { inspect } from "../harness/inspection.ts";
import { type Fault, Oracle } from "../harness/oracle.ts";
import type { PowerDisk } from "../harness/power-disk.ts";
import { DidNotStartError, type StartStore, type StoreProcess } from "../harness/store-process.ts";
import { LoadClient, OPERATIONS, type Operation } from "../harness/workload.ts";

const CLIENTS = 8;
const LOAD_MS_MIN = 10;
const LOAD_MS_MAX = 150;
const WARM_UP_OPERATIONS = 2;
/** Number of registers that are checked after a cut although nobody has written them since the last one. */
const OLD_REGISTERS_SEEN = 30;
/** Milliseconds that a store runs on without its disk, after half of the random cuts. It must do no harm then. */
const LINGER_MS = 30;
/** A slow machine gives no answer in that time, so it is repeated until the run has seen one. */
const LINGER_PERIODS_MAX = 100;

export type CutOptions = {
  readonly start: StartStore;
  readonly disk: PowerDisk;
  readonly seed: string;
  /** As in `LoadOptions`. */
  readonly moreBytes?: number | undefined;
  /** Reports whether to go on, after `cycles` and with the faults found so far. */
  readonly isWanted: (cycles: number, faults: readonly Fault[]) => boolean;
  /** `kill` ends the process and leaves the disk alone. */
  readonly disaster: "power" | "kill";
};

export type CutReport = {
  readonly seed: string;
  readonly cycles: number;
  /** Number of sharp cuts for each kind of operation. */
  readonly sharp: Readonly<Record<Operation, number>>;
  readonly acknowledged: number;
  /** Number of writes that were sent after a cut and still got an answer. */
  readonly answeredWithoutPower: number;
  readonly faults: readonly Fault[];
};

export async function cutPower(options: CutOptions): Promise<CutReport> {
  return await new CutRun(options).run();
}

class CutRun {
  readonly #options: CutOptions;
  readonly #prng: Prng;
  readonly #oracle = new Oracle();
  readonly #faults: Fault[] = [];
  readonly #clients: readonly LoadClient[];
  readonly #sharp: Record<Operation, number>;
  /**
   * False from the cut to the next start. Answers that arrive after the cut to requests from before it are ignored: a
   * machine without power would be silent, while ext4, shut down in the middle of a commit, lets a sync succeed that
   * came too late to be part of it. Answers to requests from after the cut do count: the store can refuse those, and an
   * acknowledgement would be a lie.
   */
  #isPowered = true;

  constructor(options: CutOptions) {
    this.#options = options;
    this.#prng = new Prng(options.seed);
    this.#sharp = {
      "push-blob": 0,
      "push-blob-in-chunks": 0,
      "push-manifest": 0,
      "push-tag": 0,
      "move-tag": 0,
      "delete-tag": 0,
      "delete-manifest": 0,
      "delete-blob": 0,
    };
    this.#clients = Array.from({ length: CLIENTS }, (_, index) => {
      const name = `client-${index}`;
      return new LoadClient({
        name,
        oracle: this.#oracle,
        prng: this.#prng.branch(name),
        moreBytes: options.moreBytes,
        isPowered: () => this.#isPowered,
        onRefused: (what, { status, body }) => {
          this.#faults.push({ kind: "refused", what, detail: `${status} ${body.toString().slice(0, 200)}` });
        },
      });
    });
  }

  async run(): Promise<CutReport> {
    let cycles = 0;
    try {
      for (; this.#options.isWanted(cycles, this.#faults); cycles += 1) await this.#cycle(cycles);
      const last = await this.#open(this.#oracle.registers());
      await last.kill();
    } catch (cause) {
      if (!(cause instanceof DidNotStartError)) throw cause;
      this.#faults.push({ kind: "not open", what: `after cycle ${cycles}`, detail: cause.message });
    }
    const { seed } = this.#options;
    const { acknowledged } = this.#oracle;
    const answeredWithoutPower = this.#clients.reduce((sum, { answersWithoutPower }) => sum + answersWithoutPower, 0);
    return { seed, cycles, sharp: this.#sharp, acknowledged, answeredWithoutPower, faults: this.#faults };
  }

  async #cycle(cycle: number): Promise<void> {
    const old = this.#oracle.registers();
    const seen = old.length === 0 ? [] : Array.from({ length: OLD_REGISTERS_SEEN }, () => this.#prng.pick(old));
    const store = await this.#open([...new Set([...this.#oracle.touched(), ...seen])]);
    this.#isPowered = true;
    const operation = OPERATIONS[(cycle >> 1) % OPERATIONS.length];
    if (cycle % 2 === 0 && operation !== undefined) await this.#sharpCut(store, operation);
    else await this.#randomCut(store);
    await store.kill();
    if (this.#options.disaster === "power") await this.#options.disk.restore();
  }

  async #open(registers: readonly string[]): Promise<StoreProcess> {
    const store = await this.#options.start(this.#options.disk.path);
    this.#faults.push(...(await inspect(store.client, this.#oracle, registers)));
    return store;
  }

  async #sharpCut({ client }: StoreProcess, operation: Operation): Promise<void> {
    await Promise.all(
      this.#clients.map(async (each) => {
        for (let done = 0; done < WARM_UP_OPERATIONS; done += 1) await each.run(this.#prng.pick(OPERATIONS), client);
      }),
    );
    const cut = (): void => {
      this.#cut();
      this.#sharp[operation] += 1;
    };
    await this.#prng.pick(this.#clients).run(operation, client, cut);
  }

  async #randomCut(store: StoreProcess): Promise<void> {
    const isLingering = this.#prng.chance(0.5) || !this.#hasAnsweredWithoutPower();
    const loads = this.#clients.map(async (client) => await this.#loadUntilCut(client, store));
    await delay(this.#prng.integer(LOAD_MS_MIN, LOAD_MS_MAX));
    this.#cut();
    if (isLingering) await this.#linger();
    await store.kill();
    await Promise.all(loads);
  }

  async #linger(): Promise<void> {
    for (let period = 0; period < LINGER_PERIODS_MAX; period += 1) {
      await delay(LINGER_MS);
      if (this.#hasAnsweredWithoutPower()) return;
    }
  }

  #hasAnsweredWithoutPower(): boolean {
    return this.#clients.some(({ answersWithoutPower }) => answersWithoutPower > 0);
  }

  async #loadUntilCut(client: LoadClient, store: StoreProcess): Promise<void> {
    const operations = this.#prng.branch(`${this.#prng.uint32()}`);
    try {
      while (store.isRunning) await client.run(operations.pick(OPERATIONS), store.client);
    } catch (cause) {
      // After the cut, a request may fail in any way.
      if (this.#isPowered) this.#faults.push({ kind: "refused", what: "a request", detail: String(cause) });
    }
  }

  #cut(): void {
    this.#isPowered = false;
    if (this.#options.disaster === "power") this.#options.disk.cut();
  }
}
