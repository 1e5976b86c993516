import { expect, test } from "vitest";

import { type NodeAnswer, replicationOf } from "../../../../nodes/cluster/status/image-replication.ts";
import type { ImageState } from "../../../../nodes/ports/peers.ts";
import { parseNodeId, parseOrigin, parseRegion } from "../../../../shared/cluster/identity.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import { calls, NEVER } from "../../../support/fixtures/rpc-fixture.ts";

const REPORT = await calls().report(NEVER);
const PARTS = Array.from({ length: 3_000 }, (_, index) => ({
  digest: digestOf(Buffer.from(`part ${index}`)),
  size: 10,
}));

/** State of an image on a node that lacks the parts from `from` to `to`, and names at most a thousand of them. */
function stateLacking(from: number, to: number): ImageState {
  return {
    digest: digestOf(Buffer.from("image")),
    isKnown: true,
    blobsTotal: PARTS.length,
    blobsHeld: PARTS.length - (to - from),
    bytesTotal: 10 * PARTS.length,
    bytesHeld: 10 * (PARTS.length - (to - from)),
    missing: PARTS.slice(from, Math.min(to, from + 1_000)),
  };
}

function answer(name: string, image: ImageState): NodeAnswer {
  const [region = ""] = name.split("-");
  const origin = parseOrigin("00000000000000f0");
  return { node: parseNodeId(name), region: parseRegion(region), origin, isDead: false, report: undefined, image };
}

test("parts that two nodes of a region lack count as missing, even if neither node lists all of them", () => {
  const answers = [answer("eu-1", stateLacking(0, 2_000)), answer("eu-2", stateLacking(1_000, 3_000))];

  expect(replicationOf(answers).regions).toMatchObject([
    {
      level: "known",
      partsMissing: 2_000,
      why: "2000 of 3000 parts are missing, and no node that eu-1 can reach has them all",
    },
  ]);
});

test("a part that one node of a region lacks and another holds is not missing there", () => {
  const answers = [answer("eu-1", stateLacking(0, 500)), answer("eu-2", stateLacking(400, 1_000))];

  expect(replicationOf(answers).regions).toMatchObject([{ partsMissing: 100, bytesMissing: 1_000 }]);
});

/** The answer of a node that reaches `reached`, and has reported so. */
function reaching(one: NodeAnswer, reached: readonly string[]): NodeAnswer {
  const lag = reached.map((source) => ({ source, region: "", isReachable: true, pendingOps: 0, lagMs: 0 }));
  return { ...one, report: { ...REPORT, refusesBlobs: false, lag } };
}

test("an image is not pullable in a region while one of its nodes reaches no holder", () => {
  const answers = [
    reaching(answer("eu-1", stateLacking(0, 1)), ["eu-2", "us-1"]),
    reaching(answer("eu-2", stateLacking(0, 1)), ["eu-1"]),
    answer("us-1", stateLacking(0, 0)),
  ];

  expect(replicationOf(answers).regions).toMatchObject([
    { level: "known", why: "1 of 3000 parts are on no node that eu-2 can reach" },
    { level: "resident" },
  ]);
});
