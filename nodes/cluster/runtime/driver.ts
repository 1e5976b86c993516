import type { Machine } from "../../protocol/machine.ts";

/**
 * Runs one state machine from an input queue. Inputs are processed in order, and the
 * effects of each are performed in the order listed before the next input. An input that comes while an effect is
 * performed is queued. `perform` begins the work and returns; the outcome is dispatched as an input.
 */
export class Driver<Input, Effect> {
  readonly #machine: Machine<Input, Effect>;
  readonly #perform: (effect: Effect) => void;
  readonly #inputs: Input[] = [];
  #isDraining = false;

  constructor(machine: Machine<Input, Effect>, perform: (effect: Effect) => void) {
    this.#machine = machine;
    this.#perform = perform;
  }

  dispatch(input: Input): void {
    this.#inputs.push(input);
    if (this.#isDraining) return;
    this.#isDraining = true;
    try {
      this.#drain();
    } finally {
      this.#isDraining = false;
    }
  }

  #drain(): void {
    for (let input = this.#inputs.shift(); input !== undefined; input = this.#inputs.shift()) {
      for (const effect of this.#machine.step(input)) this.#perform(effect);
    }
  }
}
