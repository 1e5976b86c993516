/** Converts every failure of a call to one peer into a `PeerError`, and counts each call once in the metrics. */
import { status } from "@grpc/grpc-js";
import type { PeerError } from "../../../shared/cluster/peer-error.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { isMalformed, methodName, peerErrorOf, statusOf } from "../call/status.ts";

export class CallOutcomes {
  readonly #address: PeerAddress;
  readonly #telemetry: Telemetry;

  constructor(address: PeerAddress, telemetry: Telemetry) {
    this.#address = address;
    this.#telemetry = telemetry;
  }

  /** @throws {PeerError} */
  async trackUnary<Result>(path: string, signal: AbortSignal, call: () => Promise<Result>): Promise<Result> {
    let outcome: status = status.OK;
    try {
      return await call();
    } catch (cause) {
      const error = this.#toPeerError(path, cause, signal);
      outcome = statusOf(error);
      throw error;
    } finally {
      this.#count(path, outcome);
    }
  }

  /** @throws {PeerError} */
  async *trackStream<Result>(
    path: string,
    signal: AbortSignal,
    answers: AsyncIterable<Result>,
  ): AsyncGenerator<Result, void> {
    // The outcome when the caller leaves the iteration.
    let outcome: status = status.CANCELLED;
    try {
      yield* answers;
      outcome = status.OK;
    } catch (cause) {
      const error = this.#toPeerError(path, cause, signal);
      outcome = statusOf(error);
      throw error;
    } finally {
      this.#count(path, outcome);
    }
  }

  #toPeerError(path: string, cause: unknown, signal: AbortSignal): PeerError {
    const error = peerErrorOf(cause, signal);
    if (error.kind === "failed" && isMalformed(cause)) {
      const fields = { method: methodName(path), address: this.#address, problem: cause.message };
      this.#telemetry.log("error", "a peer's answer is malformed", fields);
    }
    return error;
  }

  #count(path: string, outcome: status): void {
    const labels = { method: methodName(path), side: "client", code: status[outcome] };
    this.#telemetry.count("meridian_rpc_calls_total", labels);
  }
}
