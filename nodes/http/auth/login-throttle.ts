/**
 * Slows password guessing. Attempts for one client and account name run serially, with exponential backoff. Nobody is
 * locked out: a lockout would let an attacker, or a job with an old password, shut out the owner.
 */

import { LRUCache } from "lru-cache";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { backoffMs } from "../../../shared/backoff.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Timers } from "../../ports/timers.ts";

const FAILURES_BEFORE_BACKOFF = 3;
const DELAY = { firstMs: 250, maxMs: 4_000 };
const WAITING_MAX = { name: 8, client: 64, all: 512 } as const;

type Attempts = { failures: number; readonly queue: Mutex };

export class LoginThrottle {
  readonly #timers: Timers;
  readonly #attempts = new LRUCache<string, Attempts>({ max: 10_000 });
  /** The client of each attempt in progress. */
  readonly #waiting: string[] = [];

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Whether attempts have failed or are pending. If so, skip the password cache, which allows unthrottled guesses. */
  isSuspect(client: string, name: string): boolean {
    const attempts = this.#attempts.get(keyOf(client, name));
    return attempts !== undefined && attempts.failures + attempts.queue.pending > 0;
  }

  /** `attempt` returns `undefined` when it fails. @throws {RegistryError} `TOOMANYREQUESTS` */
  async run<Result>(
    client: string,
    name: string,
    attempt: () => Promise<Result | undefined>,
  ): Promise<Result | undefined> {
    const key = keyOf(client, name);
    const attempts = this.#attempts.get(key) ?? { failures: 0, queue: new Mutex() };
    this.#attempts.set(key, attempts);
    const clientAttempts = this.#waiting.filter((other) => other === client).length;
    if (
      attempts.queue.pending >= WAITING_MAX.name ||
      clientAttempts >= WAITING_MAX.client ||
      this.#waiting.length >= WAITING_MAX.all
    ) {
      attempts.failures = Math.max(attempts.failures, 1);
      throw new RegistryError("TOOMANYREQUESTS", undefined, {
        message: "too many login attempts",
        retryAfterSeconds: DELAY.maxMs / 1000,
      });
    }

    this.#waiting.push(client);
    try {
      return await attempts.queue.run(async () => {
        const excess = attempts.failures - FAILURES_BEFORE_BACKOFF;
        if (excess >= 0) await this.#timers.sleep(backoffMs(DELAY, excess + 1));
        const result = await attempt();
        attempts.failures = result === undefined ? attempts.failures + 1 : 0;
        return result;
      });
    } finally {
      this.#waiting.splice(this.#waiting.indexOf(client), 1);
    }
  }
}

function keyOf(client: string, name: string): string {
  return hashSecret(`${client} ${name}`);
}
