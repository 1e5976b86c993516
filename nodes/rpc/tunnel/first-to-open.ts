/**
 * Opens a connection through a load balancer that may lead to a dead backend. A Kubernetes Service with
 * `publishNotReadyAddresses` goes on listing a pod whose machine has died, and an attempt that lands there gets no
 * answer. A short timeout would fail on slow links, so attempts overlap instead, as in RFC 8305, section 5.
 */
import type { Duplex } from "node:stream";

/** The delay between attempts that RFC 8305 recommends. */
const ATTEMPT_DELAY_MS = 250;
/** If half of the backends are dead, all attempts miss once in 256 times. */
const ATTEMPTS_MAX = 8;
const TOKENS_MAX = 16;
/** If half of the backends are dead, a connection needs one further attempt on average. */
const TOKENS_PER_SUCCESS = 2;

/**
 * Limits the overlapping attempts at one load balancer, as gRPC throttles hedged calls: each takes a token, and only
 * successes add tokens. An overloaded load balancer answers late too, and eight times the handshakes would keep it so.
 */
export class AttemptBudget {
  #tokens = TOKENS_MAX;

  take(): boolean {
    if (this.#tokens === 0) return false;
    this.#tokens -= 1;
    return true;
  }

  reportSuccess(): void {
    this.#tokens = Math.min(TOKENS_MAX, this.#tokens + TOKENS_PER_SUCCESS);
  }
}

/**
 * Resolves with the first connection that opens, and closes the others. `open` must fail once its signal aborts.
 * Attempts start only while one is unanswered, because the callers have their own backoff.
 * @throws the first failure, when all attempts have failed.
 */
export async function firstToOpen(
  open: (signal: AbortSignal) => Promise<Duplex>,
  budget: AttemptBudget,
  signal: AbortSignal,
): Promise<Duplex> {
  const { promise, resolve, reject } = Promise.withResolvers<Duplex>();
  const decided = new AbortController();
  const failures: unknown[] = [];
  let started = 0;

  const onOpen = (stream: Duplex): void => {
    if (decided.signal.aborted) stream.destroy();
    else resolve(stream);
    decided.abort();
  };
  const onFailure = (cause: unknown): void => {
    failures.push(cause);
    if (failures.length === started) reject(failures[0]);
  };
  const startAttempt = (): void => {
    started += 1;
    open(AbortSignal.any([signal, decided.signal])).then(onOpen, onFailure);
  };

  const timer = setInterval(() => {
    if (started < ATTEMPTS_MAX && budget.take()) startAttempt();
  }, ATTEMPT_DELAY_MS);
  try {
    startAttempt();
    const stream = await promise;
    budget.reportSuccess();
    return stream;
  } finally {
    clearInterval(timer);
  }
}
