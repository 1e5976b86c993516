/** What a front knows of a node, from its answers to `/healthz/region`. */
import { get } from "node:http";

/** So many checks in a row change a node's health, for the worse or the better. */
const CHECKS_TO_CHANGE = 2;
const CHECK_TIMEOUT_MS = 1_000;

/** A `red` node answers its check with an error, a `silent` one not at all. */
export type Health = "green" | "red" | "silent";

export class NodeHealth {
  #isGreen: boolean;
  /** Checks in a row that contradict `#isGreen`. */
  #contraryCount = 0;
  #unansweredCount: number;

  constructor(first: Health) {
    this.#isGreen = first === "green";
    this.#unansweredCount = first === "silent" ? CHECKS_TO_CHANGE : 0;
  }

  get health(): Health {
    if (this.#isGreen) return "green";
    return this.#unansweredCount >= CHECKS_TO_CHANGE ? "silent" : "red";
  }

  /** The last check contradicts the node's health, and the next one decides. */
  get isInDoubt(): boolean {
    return this.#contraryCount > 0;
  }

  record(check: Health): void {
    this.#unansweredCount = check === "silent" ? this.#unansweredCount + 1 : 0;
    this.#contraryCount = (check === "green") === this.#isGreen ? 0 : this.#contraryCount + 1;
    if (this.#contraryCount < CHECKS_TO_CHANGE) return;
    this.#isGreen = !this.#isGreen;
    this.#contraryCount = 0;
  }
}

/** Checks once, on a new connection. `ops` is host:port of the node's ops listener. */
export async function checkRegion(ops: string, signal: AbortSignal): Promise<Health> {
  const limit = AbortSignal.any([signal, AbortSignal.timeout(CHECK_TIMEOUT_MS)]);
  return await new Promise((resolve) => {
    get(`http://${ops}/healthz/region`, { agent: false, signal: limit }, (response) => {
      response.on("error", () => undefined).resume();
      resolve(response.statusCode === 200 ? "green" : "red");
    }).on("error", () => resolve("silent"));
  });
}
