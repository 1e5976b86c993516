import { expect, test } from "vitest";
import type { PeerLink } from "../../../nodes/ports/peers.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { calls, collect, failureOf, held, NEVER, Rpc } from "../../support/fixtures/rpc-fixture.ts";

const FRAME = /^\s+at /m;

function deny(): never {
  throw new RegistryError("DENIED");
}

async function* noFrames(): AsyncGenerator<never, void> {}

test.each([
  ["unary", async (link: PeerLink) => await link.report(NEVER)],
  ["streaming", async (link: PeerLink) => await collect(link.pull(held(), NEVER))],
  ["duplex", async (link: PeerLink) => await collect(link.replicate(noFrames(), NEVER))],
])("grpc-js formats no stack frame for a failed %s call, and other errors keep theirs", async (_, call) => {
  await using rpc = new Rpc();
  const { address } = await rpc.serve(calls({ report: deny, pull: deny, replicate: deny }));

  const { stack, cause } = await failureOf(call(rpc.dial(address)));

  expect(stack).toMatch(FRAME);
  expect(cause).toHaveProperty("stack", expect.stringContaining("PERMISSION_DENIED"));
  expect(cause).toHaveProperty("stack", expect.not.stringMatching(FRAME));
});
