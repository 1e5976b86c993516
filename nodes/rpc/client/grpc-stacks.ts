/**
 * grpc-js reads two stacks for each failed call, and calls fail whenever a node stops. The first stack that a process
 * reads makes Node parse the bundle's source map, which blocks it for some tenths of a second. So the errors of grpc-js
 * get no frames; the `PeerError` around them has its own.
 */
const GRPC_FUNCTIONS = /^(?:callErrorFromStatus|make(?:Unary|ClientStream|ServerStream|BidiStream)Request)$/;

/** Affects the whole process. */
export function omitGrpcStacks(): void {
  const format = Error.prepareStackTrace.bind(Error);
  Error.prepareStackTrace = (error, frames): unknown =>
    GRPC_FUNCTIONS.test(frames[0]?.getFunctionName() ?? "") ? String(error) : format(error, frames);
}
