import { expect, test } from "vitest";

import { SimClock } from "../../../../cluster-sim/ports/sim-clock.ts";
import { SimTelemetry } from "../../../../cluster-sim/ports/sim-telemetry.ts";
import { SimTimers } from "../../../../cluster-sim/ports/sim-timers.ts";
import { World } from "../../../../cluster-sim/world.ts";
import { PeerDirectory } from "../../../../nodes/cluster/membership/peer-directory.ts";
import type { NodeInfo } from "../../../../nodes/ports/peers.ts";
import { NAME_LEASE_MS } from "../../../../nodes/protocol/reachability/reachability.ts";
import { WriteGate } from "../../../../nodes/storage/writer/write-gate.ts";
import { PeerError } from "../../../../shared/cluster/peer-error.ts";
import { refusingLink } from "../../../support/fixtures/refusing-link.ts";
import { nodeInfo } from "../../../support/fixtures/rpc-fixture.ts";

const ADDRESS = "us-1.example:7000";
const REFUSAL = "us-1 belongs to cluster theirs, eu-1 to ours";

function directoryWith(handshake: (address: string) => Promise<NodeInfo>): {
  readonly world: World;
  readonly telemetry: SimTelemetry;
  readonly writeGate: WriteGate;
  readonly directory: PeerDirectory;
} {
  const world = new World(1);
  const telemetry = new SimTelemetry();
  const writeGate = new WriteGate(telemetry);
  const directory = new PeerDirectory({
    handshake: nodeInfo("eu-1"),
    join: [ADDRESS],
    peers: { dial: (address) => refusingLink({ handshake: async () => await handshake(address) }) },
    clock: new SimClock(world),
    timers: new SimTimers(world),
    random: world.prngFor("random"),
    telemetry,
    fence: () => undefined,
    writeGate,
  });
  return { world, telemetry, writeGate, directory };
}

function logsOfRefusals({ logs }: SimTelemetry): readonly unknown[] {
  return logs.filter(({ event }) => event === "a peer refuses this node");
}

test("a peer that refuses this node is reported once, with its reason, however often it is asked", async () => {
  const { world, telemetry, directory } = directoryWith(async () => {
    throw new PeerError("refused", REFUSAL);
  });

  directory.start();
  await world.runFor(20_000);

  expect(logsOfRefusals(telemetry)).toEqual([
    { level: "error", event: "a peer refuses this node", fields: { address: ADDRESS, problem: REFUSAL } },
  ]);
  expect(directory.reachable()).toEqual([]);
  await world.run(directory.stop());
});

test("a refusal is reported again when the peer had answered in between", async () => {
  let isRefusing = true;
  const { world, telemetry, directory } = directoryWith(async () => {
    if (isRefusing) throw new PeerError("refused", REFUSAL);
    return nodeInfo("us-1");
  });

  directory.start();
  await world.runFor(10_000);
  isRefusing = false;
  await world.runFor(10_000);
  isRefusing = true;
  await world.runFor(10_000);

  expect(logsOfRefusals(telemetry)).toHaveLength(2);
  await world.run(directory.stop());
});

test("a node whose name is taken accepts no writes until the other nodes accept it", async () => {
  const problem = "the node at eu.example:7000 is already called eu-1; rename the node at eu-1:7000";
  for (const after of [nodeInfo("us-1"), new PeerError("unreachable", "it is gone")]) {
    let isTaken = true;
    const { world, writeGate, directory } = directoryWith(async () => {
      if (isTaken) throw new PeerError("refused", problem, { code: "DENIED" });
      if (after instanceof PeerError) throw after;
      return await Promise.resolve(after);
    });
    directory.start();
    await world.runFor(1_000);
    const reason = writeGate.reason("name");
    isTaken = false;
    await world.runFor(NAME_LEASE_MS + 10_000);

    expect([reason, writeGate.reason("name")]).toEqual([problem, undefined]);
    await world.run(directory.stop());
  }
});

test("a seed still counts when its node is reached at its own address instead", async () => {
  const us = nodeInfo("us-1");
  let isSeedGone = false;
  const { world, directory } = directoryWith(async (address) => {
    if (isSeedGone && address === ADDRESS) throw new PeerError("unreachable", "it is gone");
    return await Promise.resolve({ ...us, advertise: { ...us.advertise, peer: "us:7000" } });
  });
  directory.start();
  await world.runFor(1_000);
  directory.setMemberAddresses(["us:7000"]);

  isSeedGone = true;
  await world.runFor(5_000);

  expect(directory.reachable()).toMatchObject([{ address: "us:7000" }]);
  expect(directory.seeds()).toMatchObject([{ address: ADDRESS }]);
  await world.run(directory.stop());
});
