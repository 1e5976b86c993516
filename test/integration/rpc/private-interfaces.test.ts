import { once } from "node:events";
import { connect } from "node:http2";
import { PassThrough } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { CallLimits } from "../../../nodes/rpc/server/call-limits.ts";
import { checkGrpcCredentials } from "../../../nodes/rpc/tls/grpc-credentials.ts";
import { freeMemory } from "../../../shared/free-memory.ts";
import { framed } from "../../support/clients/raw-grpc.ts";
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

test("a read buffer of Node's HTTP/2 can be freed, and the connection stays usable", async () => {
  await using rpc = new Rpc();
  const session = connect(`http://${(await rpc.serve(calls())).address}`).on("error", () => undefined);
  onTestFinished(() => session.destroy());
  const checkHealth = async (): Promise<readonly Buffer[]> => {
    const headers = { ":method": "POST", ":path": "/grpc.health.v1.Health/Check", "content-type": "application/grpc" };
    const stream = session.request(headers).end(framed(Buffer.alloc(0)));
    const pieces: Buffer[] = [];
    await once(
      stream.on("data", (piece: Buffer) => pieces.push(piece)),
      "end",
    );
    return pieces;
  };
  const first = await checkHealth();
  const second = await checkHealth();

  for (const { buffer } of first) freeMemory(buffer);

  const serving = [framed(Buffer.of(8, 1))];
  expect([first.map(({ length }) => length), second, await checkHealth()]).toEqual([[0], serving, serving]);
});
