/** The checkers of I6 and I20 by themselves: what they find, and what they let pass. */
import { describe, expect, test } from "vitest";
import { AuditSilence } from "../../../../cluster-sim/checkers/audit-silence.ts";
import type { Fault } from "../../../../cluster-sim/faults/faults.ts";
import { Bounds } from "../../../../cluster-sim/host/bounds.ts";
import { Footprints } from "../../../../cluster-sim/host/footprint.ts";
import { Findings } from "../../../../cluster-sim/model/findings.ts";
import { SimTelemetry } from "../../../../cluster-sim/ports/sim-telemetry.ts";
import type { PublisherFrame, SubscriberFrame } from "../../../../nodes/ports/peers.ts";
import { parseNodeId } from "../../../../shared/cluster/identity.ts";
import { OP_BATCH_BYTES_MAX, OP_BATCH_OPS_MAX, OP_CREDIT_BYTES } from "../../../../shared/limits.ts";
import { calls, EU_ORIGIN, nodeInfo } from "../../../support/fixtures/rpc-fixture.ts";

const NEVER = new AbortController().signal;

function batchOf(...sizes: readonly number[]): PublisherFrame {
  const ops = sizes.map((size) => new Uint8Array(size));
  return { kind: "ops", batch: { origin: EU_ORIGIN, from: 1, ops, chain: new Uint8Array(), base: new Uint8Array() } };
}

async function* each<Item>(items: readonly Item[]): AsyncGenerator<Item, void> {
  for (const item of items) yield await Promise.resolve(item);
}

/** Returns the findings about a publisher that has read `granted` before it sends `frames`. */
async function foundIn(
  frames: readonly PublisherFrame[],
  granted: readonly SubscriberFrame[] = [],
): Promise<readonly string[]> {
  const found: string[] = [];
  const findings = new Findings(({ invariant, what }) => found.push(`${invariant}: ${what}`));
  const service = new Bounds(findings).watching(
    () =>
      calls({
        replicate: async function* replicate(acks) {
          for await (const _ of acks);
          yield* each(frames);
        },
      }),
    "eu-1",
  );
  for await (const _ of service(nodeInfo("us-1")).replicate(each(granted), NEVER));
  return found;
}

describe("a simulated publisher", () => {
  const full = Array.from({ length: OP_CREDIT_BYTES / OP_BATCH_BYTES_MAX }, () => batchOf(OP_BATCH_BYTES_MAX));

  test("may use up its credit, and exceed it by one batch", async () => {
    const more = { kind: "credit", granted: 2 * OP_CREDIT_BYTES } as const;

    expect(await foundIn(full)).toEqual([]);
    expect(await foundIn([...full, ...full], [more])).toEqual([]);
  });

  test("is reported when it sends more than that", async () => {
    const sent = OP_CREDIT_BYTES + full.length * 64;

    expect(await foundIn([...full, batchOf(1)])).toEqual([
      `I20 bounds: eu-1 to us-1: sent ${sent} bytes of ops and then more, of ${OP_CREDIT_BYTES} granted`,
    ]);
  });

  test("is reported when a batch has too many ops or bytes, unless it is a single op", async () => {
    const many = batchOf(...Array.from({ length: OP_BATCH_OPS_MAX + 1 }, () => 1));

    expect(await foundIn([batchOf(OP_BATCH_BYTES_MAX + 1)])).toEqual([]);
    expect(await foundIn([many, batchOf(OP_BATCH_BYTES_MAX, 1)])).toHaveLength(2);
  });
});

test("a repair by an audit is reported as a failure, unless a fault of the run explains the difference", () => {
  const telemetry = new SimTelemetry();
  telemetry.count("meridian_audit_repairs_total", {}, 2);
  const node = parseNodeId("n1");
  const clone: Fault = { kind: "clone", atMs: 0, forMs: 1, node };
  const silent: Fault = { kind: "exit", atMs: 0, forMs: 1, node };
  const foundWith = (fault: Fault): readonly string[] => {
    const found: string[] = [];
    new AuditSilence([fault], new Findings(({ what }) => found.push(what))).check({ name: node, telemetry });
    return found;
  };

  expect(foundWith(silent)).toEqual(["n1 has repaired 2 registers"]);
  expect(foundWith(clone)).toEqual([]);
});

test("a node may have timers and calls for each blob that it is fetching, and not one more", () => {
  const foundWith = (timers: number, openCalls: number, fetches: number): readonly string[] => {
    const found: string[] = [];
    const footprints = new Footprints(new Findings(({ what }) => found.push(what)));
    footprints.running("n1", { timers, calls: openCalls, links: 0 }, { peers: 3, requests: 0, fetches });
    return found;
  };

  expect(foundWith(176, 152, 0)).toEqual([]);
  expect(foundWith(246, 182, 10)).toEqual([]);
  expect(foundWith(247, 182, 10)).toEqual(["n1 has 247 timers for 3 peers, 0 requests and 10 fetches"]);
  expect(foundWith(246, 183, 10)).toEqual(["n1 has 183 calls for 3 peers, 0 requests and 10 fetches"]);
  expect(foundWith(177, 152, 0)).toEqual(["n1 has 177 timers for 3 peers, 0 requests and 0 fetches"]);
});
