/**
 * grpc-js formats two stack traces for each failed call, and calls fail whenever a node stops. The first formatted
 * frame makes Node parse the bundle's source map, which blocks the process for some tenths of a second. So grpc-js
 * creates its errors without frames; the `PeerError` around them has its own.
 */
import { InterceptingCall, type Interceptor } from "@grpc/grpc-js";

/** Errors that `run` creates synchronously have no stack frames. grpc-js creates one when it starts a call. */
export function withoutStacks<Result>(run: () => Result): Result {
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = 0;
  try {
    return run();
  } finally {
    Error.stackTraceLimit = limit;
  }
}

/** grpc-js creates the second error when it receives the status. */
export const omitStatusStacks: Interceptor = (options, nextCall) =>
  new InterceptingCall(nextCall(options), {
    start: (metadata, _, next) =>
      next(metadata, { onReceiveStatus: (status, pass) => withoutStacks(() => pass(status)) }),
  });
