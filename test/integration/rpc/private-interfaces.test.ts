import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { CallLimits } from "../../../nodes/rpc/server/call-limits.ts";
import { checkGrpcCredentials } from "../../../nodes/rpc/tls/grpc-credentials.ts";
import { Counted, calls, NEVER, Rpc } from "../../support/fixtures/rpc-fixture.ts";

test("the installed grpc-js has the private members that are used", async () => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(calls());

  await rpc.dial(address).report(NEVER);

  expect(rpc.server.logged).toEqual([]);
  expect(() => checkGrpcCredentials()).not.toThrow();
});

test("credentials without a private method are refused by its name", () => {
  expect(() => checkGrpcCredentials({ _isSecure: true, _equals: true })).toThrow("has no _createSecureConnector");
});

test.each([
  ["stream", { incomingEncoding: "identity" }],
  ["incomingEncoding", { stream: new PassThrough() }],
])("calls without `%s` are passed on, and one error is logged", (_, call) => {
  const telemetry = new Counted();
  const { intercept } = new CallLimits(telemetry);

  for (const requestStream of [false, true]) Reflect.apply(intercept, undefined, [{ requestStream }, call]);

  expect([telemetry.logged, telemetry.counts]).toEqual([[expect.stringContaining("grpc-js is not supported")], {}]);
});
