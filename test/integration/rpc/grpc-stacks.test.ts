import { AsyncLocalStorage } from "node:async_hooks";
import { expect, onTestFinished, test } from "vitest";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { omitGrpcStacks } from "../../../nodes/rpc/client/grpc-stacks.ts";
import { createGrpc } from "../../../nodes/rpc/grpc.ts";
import { startPeerServer } from "../../../nodes/rpc/server/server.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { calls, NEVER, nodeInfo } from "../../support/fixtures/rpc-fixture.ts";

test("a failed call formats no stack, and other errors keep theirs", async () => {
  const ownWork = new AsyncLocalStorage({ defaultValue: false });
  ownWork.enterWith(true);
  const telemetry = new SimTelemetry();
  const grpc = createGrpc(telemetry, undefined);
  const service = () => calls({ report: async () => await Promise.reject(new RegistryError("DENIED")) });
  const server = await startPeerServer({ listen: "127.0.0.1:0", grpc, self: nodeInfo("eu-1"), service, telemetry });
  onTestFinished(async () => await server.stop(0));
  const link = grpc.peers(() => nodeInfo("eu-0")).dial(server.address);
  onTestFinished(link.close);
  const original = Error.prepareStackTrace.bind(Error);
  onTestFinished(() => {
    Error.prepareStackTrace = original;
  });
  const formatted: string[] = [];
  Error.prepareStackTrace = (error) => {
    // Files share a process, in which the work of an earlier one may still fail.
    if (ownWork.getStore() === true) formatted.push(error.message);
    return "formatted";
  };
  omitGrpcStacks();

  const failure = await link.report(NEVER).catch((cause: unknown) => cause);
  const { stack } = new Error("a bug");

  expect([failure, stack]).toMatchObject([{ kind: "refused" }, "formatted"]);
  expect(formatted).toEqual(["a bug"]);
});
