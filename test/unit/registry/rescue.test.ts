import { expect, test } from "vitest";
import { SimKeyFiles } from "../../../cluster-sim/ports/sim-key-files.ts";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import { createNode } from "../../../nodes/node.ts";
import { NO_PEERS } from "../../../nodes/server/rescue.ts";
import { dumpMetadata } from "../../../nodes/storage/backup/metadata-dump.ts";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { imageNamed, LATEST, push, REPO } from "../../support/fixtures/metadata-fixture.ts";
import { StoredNode } from "../../support/simulated/stored-node.ts";

test("a node in rescue mode sets no timer and changes no row, not even after a pull", async () => {
  const { world, kv, disk, clock, telemetry, metadata } = await StoredNode.started();
  await push(metadata, imageNamed("v1"));
  const parsed = parseNodeConfig({ node: "eu-1", region: "eu" });
  if (parsed.kind === "invalid") throw new Error("the defaults are a configuration");
  const timers = new SimTimers(world);
  const ports = {
    kv,
    disk,
    keyFiles: new SimKeyFiles().port(),
    clock,
    telemetry,
    timers,
    random: world.prngFor("rescue"),
    peers: NO_PEERS,
  };
  const advertise = { registry: "http://eu-1:5000", peer: "eu-1:7000" };
  const node = await world.run(createNode({ ...parsed.config, isRescue: true }, advertise, ports));
  const before = await Array.fromAsync(dumpMetadata(kv));

  node.start();
  await world.run(node.operations.pullManifest.run(REPO, { kind: "tag", tag: LATEST }));
  await world.runFor(1);

  expect(timers.pending).toBe(0);
  expect(node.writes.fenceReason()?.message).toContain("--rescue");
  expect(await Array.fromAsync(dumpMetadata(kv))).toEqual(before);
  await world.run(node.stop());
});
