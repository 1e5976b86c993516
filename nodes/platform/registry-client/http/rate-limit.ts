/** Parses rate limit headers. Source: Docker, "Docker Hub pull usage and limits". */
import { RemoteError, type RemoteFailure } from "../remote-error.ts";
import type { HttpResponse } from "./message.ts";

/** A 429 that persisted through all retries, or whose required wait is too long. */
export class RateLimitError extends RemoteError {
  /** How long to wait before a retry; `undefined` if the registry does not say. */
  readonly waitMs: number | undefined;

  constructor(failure: RemoteFailure, waitMs: number | undefined) {
    super(failure);
    this.waitMs = waitMs;
  }
}

export function isMetered({ header }: HttpResponse): boolean {
  return header("ratelimit-remaining") !== undefined;
}

/** Returns the window of an exhausted rate limit, as in `RateLimit-Remaining: 0;w=21600`. */
export function exhaustedWindowMs({ status, header }: HttpResponse): number | undefined {
  const [, seconds] = /^0\s*;\s*w=([0-9]+)/.exec(header("ratelimit-remaining") ?? "") ?? [];
  return status === 429 && seconds !== undefined ? Number(seconds) * 1000 : undefined;
}
