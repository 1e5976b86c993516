/**
 * The line from one node to another for one kind of traffic. Meridian's calls run over TCP, so a lost packet is not a
 * lost message: it is sent again, and what follows in the same stream waits. Packet loss, low bandwidth and a stalled
 * line therefore only cost a node time; it loses messages only when a connection breaks.
 *
 * Weather changes the quality of a line for a while. Several kinds may lie on a line at once, and the latest one wins
 * where two set the same property.
 */
import type { Prng } from "../prng.ts";
import type { World } from "../world.ts";

export type LineQuality = {
  /** One-way latency of a message that nothing delays. */
  readonly latencyMs: number;
  /** Maximum random delay that is added to each message. */
  readonly jitterMs: number;
  /** Mean of another random delay, exponentially distributed: most messages wait little, few wait long. */
  readonly tailMs: number;
  /** Share of the messages that are lost, and sent again. From 0 to below 1. */
  readonly loss: number;
  /** Bandwidth of the line; 0 for no limit. */
  readonly bytesPerSecond: number;
  /** Bandwidth of each connection for blobs, as TCP's window and packet loss limit it; 0 for no limit. */
  readonly connectionBytesPerSecond: number;
  /** Share of the calls with one request and one answer whose request arrives twice. */
  readonly repeats: number;
  /** A larger message is lost each time that it is sent, as with a wrong MTU, and holds up the rest of its stream. */
  readonly messageBytesMax: number;
};

/** Calls `deliver` when the message has arrived. `bytes` is its size, which matters where bandwidth is limited. */
export type Carry = (deliver: () => void, bytes?: number) => void;

const CLEAR: LineQuality = {
  latencyMs: 1,
  jitterMs: 0,
  tailMs: 0,
  loss: 0,
  bytesPerSecond: 0,
  connectionBytesPerSecond: 0,
  repeats: 0,
  messageBytesMax: Number.POSITIVE_INFINITY,
};
/** Size of the frame around each message. */
export const ENVELOPE_BYTES = 60;
/** Minimum time before a sender sends again, as in Linux; it doubles each time. */
const RESEND_MS_MIN = 200;
const RESENDS_MAX = 6;

export class SimLine {
  readonly #world: World;
  readonly #prng: Prng;
  readonly #held: (() => void)[] = [];
  /** Deliveries that wait for a larger `messageBytesMax`. */
  readonly #blocked: (() => void)[] = [];
  readonly #weather = new Set<Partial<LineQuality>>();
  #baseline: LineQuality = CLEAR;
  #quality: LineQuality = CLEAR;
  #isCut = false;
  /** Time before which nothing arrives. */
  #stalledUntilMs = 0;
  /** When the line will have sent everything that is queued on it. */
  #freeAtMs = 0;
  /** The same for each connection. */
  readonly #connectionFreeAtMs = new Map<number, number>();

  constructor(world: World, prng: Prng) {
    this.#world = world;
    this.#prng = prng;
  }

  get isCut(): boolean {
    return this.#isCut;
  }

  /** Sets the quality of the line without weather. */
  set(quality: Partial<LineQuality>): void {
    this.#baseline = { ...this.#baseline, ...quality };
    this.#mix();
  }

  /** Lays weather on the line. Returns the function that lifts it. */
  lay(quality: Partial<LineQuality>): () => void {
    const weather = { ...quality };
    this.#weather.add(weather);
    this.#mix();
    return () => {
      this.#weather.delete(weather);
      this.#mix();
    };
  }

  cut(): void {
    this.#isCut = true;
  }

  heal(): void {
    this.#isCut = false;
    for (const deliver of this.#held.splice(0)) deliver();
  }

  /** Holds back everything on the line until `forMs` have passed; then it arrives at once. */
  stall(forMs: number): void {
    this.#stalledUntilMs = Math.max(this.#stalledUntilMs, this.#world.nowMs + forMs);
  }

  /** Whether a request that is sent now arrives twice. */
  repeats(): boolean {
    const { repeats } = this.#quality;
    return repeats > 0 && this.#prng.chance(repeats);
  }

  /** Returns a transport that delivers messages in the order in which they were sent. */
  transport(connection?: number): Carry {
    let lastMs = 0;
    // Each arrival delivers the oldest message: a cut and a stall may release them in another order.
    const underWay: { readonly deliver: () => void; readonly bytes: number }[] = [];
    const deliverOldest = (): void => {
      if ((underWay[0]?.bytes ?? 0) > this.#quality.messageBytesMax) this.#blocked.push(deliverOldest);
      else underWay.shift()?.deliver();
    };
    return (deliver, bytes = 0) => {
      lastMs = Math.max(lastMs, this.#arrivalMs(bytes), this.#arrivalMsOn(connection, bytes));
      underWay.push({ deliver, bytes });
      this.#carryUntil(lastMs, deliverOldest);
    };
  }

  #mix(): void {
    this.#quality = [...this.#weather].reduce<LineQuality>(
      (mixed, weather) => ({ ...mixed, ...weather }),
      this.#baseline,
    );
    for (const deliver of this.#blocked.splice(0)) this.#carryUntil(this.#world.nowMs, deliver);
  }

  #arrivalMs(bytes: number): number {
    const { latencyMs, jitterMs, tailMs, loss, bytesPerSecond } = this.#quality;
    let arrivalMs = this.#world.nowMs + latencyMs + jitterMs * this.#prng.fraction();
    if (tailMs > 0) arrivalMs -= tailMs * Math.log(1 - this.#prng.fraction());
    if (loss > 0) arrivalMs += this.#resendingMs(loss, latencyMs);
    if (bytesPerSecond > 0) {
      const queuedMs = Math.max(0, this.#freeAtMs - this.#world.nowMs);
      const passingMs = ((ENVELOPE_BYTES + bytes) * 1000) / bytesPerSecond;
      this.#freeAtMs = this.#world.nowMs + queuedMs + passingMs;
      arrivalMs += queuedMs + passingMs;
    }
    return arrivalMs;
  }

  #arrivalMsOn(connection: number | undefined, bytes: number): number {
    const { latencyMs, connectionBytesPerSecond } = this.#quality;
    if (connection === undefined || connectionBytesPerSecond === 0) return 0;
    const beginsMs = Math.max(this.#world.nowMs, this.#connectionFreeAtMs.get(connection) ?? 0);
    const freeAtMs = beginsMs + (bytes * 1000) / connectionBytesPerSecond;
    this.#connectionFreeAtMs.set(connection, freeAtMs);
    return freeAtMs + latencyMs;
  }

  #resendingMs(loss: number, latencyMs: number): number {
    let waitedMs = 0;
    let waitMs = Math.max(RESEND_MS_MIN, 3 * latencyMs);
    for (let resends = 0; resends < RESENDS_MAX && this.#prng.chance(loss); resends += 1) {
      waitedMs += waitMs;
      waitMs *= 2;
    }
    return waitedMs;
  }

  #carryUntil(arrivalMs: number, deliver: () => void): void {
    this.#world.after(arrivalMs - this.#world.nowMs, () => {
      if (this.#isCut) this.#held.push(deliver);
      else if (this.#stalledUntilMs > this.#world.nowMs) this.#carryUntil(this.#stalledUntilMs, deliver);
      else deliver();
    });
  }
}
