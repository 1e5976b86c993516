/** Whole nodes whose data directory was restored, wiped or copied, or whose process was suspended, in short stories. */
import { describe, expect, test } from "vitest";
import type { Fault } from "../../../cluster-sim/faults/faults.ts";
import type { Place, Settings, WorkKind } from "../../../cluster-sim/model/settings.ts";
import type { WorkStep } from "../../../cluster-sim/model/work-plan.ts";
import { type RunOutcome, runStory } from "../../../cluster-sim/runner/run.ts";
import { type NodeId, parseNodeId } from "../../../shared/cluster/identity.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";

const EU = parseNodeId("eu");
const US = parseNodeId("us");
const AP = parseNodeId("ap");

const PLACES: readonly Place[] = [
  { name: EU, region: "eu-west", aheadMs: 0 },
  { name: US, region: "us-east", aheadMs: 0 },
  { name: AP, region: "ap-south", aheadMs: 0 },
];

function settings(changes: Partial<Settings> = {}): Settings {
  return {
    places: PLACES,
    safetyMs: 40_000,
    faults: [],
    faultEveryMs: 1_000,
    clients: 1,
    thinkMs: 1_000,
    loyalty: 1,
    work: [],
    repos: 1,
    tags: 4,
    images: 10,
    opLogOpsMax: 20_000,
    isChopped: false,
    commitMsMax: 4,
    jitterMs: 0,
    ...changes,
  };
}

/** One request of a client: the tag, the number of the image, and how it must end. */
function step(
  atMs: number,
  node: NodeId,
  kind: WorkKind,
  [tag, number, ends = "ok"]: readonly [string, number, string?],
): WorkStep {
  const where = { repo: parseRepositoryName("shop/app1"), tag: parseTag(tag), number };
  return { client: `at ${node}`, atMs, kind, node, ...where, skipsKnown: true, ends };
}

const PUSH = "push-image";
const READ = "read-tag";

async function told(faults: readonly Fault[], work: readonly WorkStep[]): Promise<RunOutcome["findings"]> {
  return (await runStory({ seed: 1, settings: settings(), faults, work })).findings;
}

describe("a node whose data directory", () => {
  test("was restored from a backup recovers everything it had sent, and reuses no sequence number (etcd 15271)", async () => {
    const findings = await told(
      [{ kind: "restore", node: EU, atMs: 8_000, forMs: 1_000, imageAtMs: 2_000 }],
      [
        step(1_000, EU, PUSH, ["v1", 1]),
        step(3_000, EU, PUSH, ["v1", 2]),
        step(4_000, EU, PUSH, ["v2", 3]),
        step(12_000, EU, PUSH, ["v3", 4]),
        { ...step(14_000, EU, READ, ["v1", 1]), shows: 2 },
        { ...step(14_500, US, READ, ["v3", 1]), shows: 4 },
      ],
    );

    expect(findings).toEqual([]);
  });

  test("was wiped becomes a new origin of the same name, and gets what the others have", async () => {
    const findings = await told(
      [{ kind: "wipe", node: EU, atMs: 5_000, forMs: 500 }],
      [
        step(1_000, EU, PUSH, ["v1", 1]),
        { ...step(8_000, EU, READ, ["v1", 1]), shows: 1 },
        step(9_000, EU, PUSH, ["v1", 2]),
        { ...step(11_000, AP, READ, ["v1", 1]), shows: 2 },
      ],
    );

    expect(findings).toEqual([]);
  });

  test("is also in use by a copy stops writing, as does the copy, until one of them is gone", async () => {
    const findings = await told(
      [{ kind: "clone", node: EU, atMs: 5_000, forMs: 4_000 }],
      [
        step(1_000, EU, PUSH, ["v1", 1]),
        step(7_000, EU, PUSH, ["v1", 2, "UNAVAILABLE"]),
        { ...step(8_000, EU, READ, ["v1", 1]), shows: 1 },
        step(14_000, EU, PUSH, ["v1", 3]),
      ],
    );

    expect(findings).toEqual([]);
  });

  test.for([
    { when: "before", atMs: 2_520 },
    { when: "after", atMs: 15_000 },
  ])("is copied $when its peers have found it at an address that is no seed stops writing too", async ({ atMs }) => {
    const findings = await told(
      [
        { kind: "move", node: US, atMs: 2_000, forMs: 500 },
        { kind: "clone", node: US, atMs, forMs: 4_000 },
      ],
      [
        step(1_000, US, PUSH, ["v1", 1]),
        step(atMs + 3_000, US, PUSH, ["v1", 2, "UNAVAILABLE"]),
        step(35_000, US, PUSH, ["v1", 3]),
      ],
    );

    expect(findings).toEqual([]);
  });
});

describe("a node that has restarted", () => {
  test("accepts writes although no peer can tell whether its data is the latest, and they replicate later", async () => {
    const lines = [EU].flatMap((eu) => [US, AP].flatMap((other) => [[eu, other] as const, [other, eu] as const]));
    const findings = await told(
      [
        { kind: "cut", shape: "isolated", atMs: 4_000, forMs: 26_000, lines },
        { kind: "exit", node: EU, atMs: 5_000, forMs: 500 },
      ],
      [
        step(1_000, EU, PUSH, ["v1", 1]),
        step(20_000, EU, PUSH, ["v1", 2]),
        { ...step(21_000, EU, READ, ["v1", 1]), shows: 2 },
        { ...step(33_500, US, READ, ["v1", 1]), shows: 2 },
        step(34_000, EU, PUSH, ["v1", 3]),
      ],
    );

    expect(findings).toEqual([]);
  });

  test("accepts writes while a peer does not answer", async () => {
    const findings = await told(
      [
        { kind: "die", node: AP, atMs: 3_000 },
        { kind: "exit", node: EU, atMs: 8_000, forMs: 500 },
      ],
      [
        step(1_000, AP, PUSH, ["v1", 1]),
        step(12_000, EU, PUSH, ["v2", 2]),
        { ...step(16_000, US, READ, ["v2", 1]), shows: 2 },
        step(20_000, EU, PUSH, ["v2", 3]),
        { ...step(22_000, US, READ, ["v1", 1]), shows: 1 },
      ],
    );

    expect(findings).toEqual([]);
  });

  test("after being suspended for a while does not notice, and still agrees with the others (etcd 20418)", async () => {
    const findings = await told(
      [{ kind: "pause", node: EU, atMs: 5_000, forMs: 20_000 }],
      [
        step(1_000, EU, PUSH, ["v1", 1]),
        step(10_000, US, PUSH, ["v1", 2]),
        step(12_000, EU, PUSH, ["v2", 3]),
        { ...step(30_000, EU, READ, ["v1", 1]), shows: 2 },
        { ...step(31_000, AP, READ, ["v2", 1]), shows: 3 },
      ],
    );

    expect(findings).toEqual([]);
  });
});

test("a node whose batch fails long after its disk has recovered is restarted all the same", async () => {
  const findings = await told(
    [
      {
        kind: "ailment",
        name: "read-only",
        node: EU,
        atMs: 1_000,
        forMs: 1_000,
        ailment: { isReadOnly: true, syncMs: 10_000 },
      },
      { kind: "pause", node: EU, atMs: 1_500, forMs: 15_000 },
    ],
    [step(1_000, US, PUSH, ["v1", 1]), step(30_000, EU, PUSH, ["v1", 2])],
  );

  expect(findings).toEqual([]);
});

test("a read that waits for peers when its machine is lost shows nothing, not even a tag that came meanwhile", async () => {
  const lines = [US, AP].map((other) => [EU, other] as const);
  const findings = await told(
    [
      { kind: "cut", shape: "isolated", atMs: 2_000, forMs: 20_000, lines },
      { kind: "die", node: EU, atMs: 2_200 },
    ],
    [
      step(1_000, EU, PUSH, ["v1", 1]),
      { ...step(2_010, EU, READ, ["v2", 1, "gone"]), client: "waiting" },
      step(2_020, EU, PUSH, ["v2", 1]),
      step(2_100, EU, READ, ["v2", 1]),
    ],
  );

  expect(findings).toEqual([]);
});

test("a node may leave with the blobs of a deleted manifest that an index still lists", async () => {
  const findings = await told(
    [{ kind: "leave", node: US, atMs: 4_000, forMs: 300, isForGood: true }],
    [step(1_000, US, "push-index", ["v1", 2]), step(2_000, US, "delete-manifest", ["v1", 3])],
  );

  expect(findings).toEqual([]);
});

test("a node whose version is changed back while it starts does not go on as the other", async () => {
  const faults: readonly Fault[] = [{ kind: "version", node: EU, build: "newest", atMs: 2_000, forMs: 100.01 }];

  expect(await told(faults, [step(20_000, EU, PUSH, ["v1", 1])])).toEqual([]);
});

test("nodes that all move while the others are down find each other by the addresses they are given", async () => {
  const findings = await told(
    PLACES.map(({ name }, at) => ({ kind: "move", node: name, atMs: 2_000 + 100 * at, forMs: 1_000 })),
    [step(20_000, EU, PUSH, ["v1", 1])],
  );

  expect(findings).toEqual([]);
});
