/** The walk-through of docs/kubernetes.md on real pods. Each test goes on from the one before. */
import { homedir } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { beforeAll, expect, test } from "vitest";

import { run } from "../support/deploy/programs.ts";
import { layer } from "../support/fixtures/oci-fixtures.ts";
import { ServiceClient } from "./service-client.ts";
import { WalkThrough } from "./walk-through.ts";

const IMAGE = "localhost/meridian";
const PERIOD_MS = 500;
/** Longer than the pause before a pod is stopped and a node's default grace together. */
const UPLOAD_SECONDS = 30;

if (process.env["MERIDIAN_TEST_KUBERNETES"] !== "1") throw new Error("run `make kubernetes`, which isolates this test");

const manual = await WalkThrough.begin(homedir());
const layerOf = (tag: string) => layer(tag, 300_000);
const pushed = ["first"];
let eu: ServiceClient;
let us: ServiceClient;

/** A field of each pod of the chart, by name. */
async function pods(field: string) {
  const columns = `custom-columns=:.metadata.name,:${field}`;
  const table = await manual.type(`kubectl get pods -l app.kubernetes.io/name=meridian --no-headers -o '${columns}'`);
  return Object.fromEntries(table.matchAll(/^(\S+) +(\S+)/gm).map(([, name = "", value]) => [name, value]));
}

const containers = async () => await pods(".status.containerStatuses[0].containerID");
const readiness = async () => await pods(".status.containerStatuses[0].ready");

/** Pulls in both regions and pushes to us for as long as `work` takes. Returns the failures. */
async function underTraffic(name: string, work: () => Promise<unknown>) {
  const ended = new AbortController();
  const failures: string[] = [];
  const repeat = async (what: string, once: (count: number) => Promise<void>) => {
    let count = 0;
    for (; !ended.signal.aborted; count += 1) {
      await once(count).catch((error: unknown) =>
        failures.push(`${new Date().toISOString()} ${what}: ${String(error)}`),
      );
      await delay(PERIOD_MS);
    }
    expect(count, what).toBeGreaterThan(3);
    return `${count} ${what}`;
  };
  const pull = (client: ServiceClient) => async (count: number) => {
    // Every other pull takes a recent push, but not the latest: tags are eventually consistent.
    const tag = pushed.at(count % 2 === 0 ? -10 : count % Math.max(1, pushed.length - 10)) ?? "first";
    await client.pull(tag, layerOf(tag));
  };
  const [, ...counts] = await Promise.all([
    work().finally(() => ended.abort()),
    repeat("pulls in eu", pull(eu)),
    repeat("pulls in us", pull(us)),
    repeat("pushes", async (count) => {
      await us.push(`${name}-${count}`, layerOf(`${name}-${count}`));
      pushed.push(`${name}-${count}`);
    }),
  ]);
  process.stdout.write(`${name}: ${counts.join(", ")}, ${failures.length} failed\n`);
  return failures;
}

/** Sends `bytes` so slowly that they end well after `pod` was told to stop. */
async function* outlasting(pod: string, bytes: Buffer) {
  const step = 200;
  let at = 0;
  for (let left = UPLOAD_SECONDS; left > 0; at += step) {
    yield bytes.subarray(at, at + step);
    await delay(1_000);
    if (left < UPLOAD_SECONDS || (await pods(".metadata.deletionTimestamp"))[pod] !== "<none>") left -= 1;
  }
  yield bytes.subarray(at);
}

beforeAll(async () => {
  await run("make", ["--old-file=console", "--old-file=bundle", "image", `IMAGE=${IMAGE}:next`]);
  await manual.type(`
    IMAGE=${IMAGE} VERSION=next
    docker save $IMAGE:next | ctr -n k8s.io images import -
    ctr -n k8s.io images tag $IMAGE:next $IMAGE:$(helm show chart deploy/helm/meridian | sed -n 's/^appVersion: //p' | tr -d '"')
    # With a file of its own, so that the runtime has none of its layers.
    cp "$(command -v busybox)" . && date >built
    tar -c busybox built | docker import -c 'CMD ["/busybox","sleep","inf"]' - app
    docker save --output app.tar app`);
});

test("a first release takes a push through a port-forward", async () => {
  expect(await manual.follow("Try it")).toMatch(/sha256:[0-9a-f]{64}/);
});

test("two regions start from cold with TLS and accounts", async () => {
  await manual.follow("Two regions with TLS and accounts");

  const ca = await manual.type("cat certs/ca.crt");
  const login = `traffic:${await manual.type("meridian robot add traffic")}`;
  await manual.type("meridian access grant traffic pull,push '**'");
  [eu, us] = [new ServiceClient("eu", ca, login), new ServiceClient("us", ca, login)];
  await eu.push("first", layerOf("first"));

  expect(Object.values(await readiness())).toEqual(["true", "true", "true", "true"]);
  await expect(new ServiceClient("us", ca, "stranger:guess").pull("first", layerOf("first"))).rejects.toThrow("401");
});

test("the kubelet pulls in us what was pushed to eu", async () => {
  await manual.follow("Pulling from pods");

  const digest = await manual.type("meridian digest eu.registry.example.com/app:v1");
  expect(await manual.type("kubectl get pod app -o 'jsonpath={..imageID}'")).toBe(
    `us.registry.example.com/app@${digest}`,
  );
});

test("no pull and no push fails through a rolling upgrade, and a slow upload finishes", async () => {
  const slow = layerOf("slow");
  const slowly = { node: "us-1", chunks: outlasting("us-meridian-1", slow.bytes) };

  const upgrade = async () => await Promise.all([manual.follow("Upgrading"), us.push("slow", slow, slowly)]);
  expect(await underTraffic("upgrade", upgrade)).toEqual([]);
  pushed.push("slow");

  expect(new Set(Object.values(await pods(".spec.containers[0].image")))).toEqual(new Set([`${IMAGE}:next`]));
});

test.each(["first", "second"])(
  "none fails while a node is added and removed a %s time, and no other pod restarts",
  async (time) => {
    const before = await containers();
    await manual.type("rm -f certs/us-2.*");

    expect(await underTraffic(`${time}-scale-up`, async () => await manual.follow("Adding a node"))).toEqual([]);
    expect(await manual.type("meridian members")).toMatch(/us-2 .*alive/);
    expect(await underTraffic(`${time}-scale-down`, async () => await manual.follow("Removing a node"))).toEqual([]);

    expect(await containers()).toEqual(before);
    expect(await manual.type("meridian members")).toMatch(/us-2 .*left/);
  },
);

test("a drained pod gets no requests until it is undrained", async () => {
  await manual.type("meridian members drain us-0");
  await expect.poll(readiness).toMatchObject({ "us-meridian-0": "false", "us-meridian-1": "true" });
  const answering = async () => new Set(await Promise.all(Array.from({ length: 20 }, async () => await us.node())));
  await expect.poll(answering).toEqual(new Set(["us-1"]));

  await manual.type("meridian members undrain us-0");
  await expect.poll(answering).toEqual(new Set(["us-0", "us-1"]));
});

test("after all pods were stopped at once, both regions serve everything that was pushed", async () => {
  await manual.type(`
    kubectl scale statefulset {eu,us}-meridian --replicas=0
    kubectl wait pod {eu,us}-meridian-{0,1} --for=delete --timeout=3m
    kubectl scale statefulset {eu,us}-meridian --replicas=2
    kubectl rollout status statefulset {eu,us}-meridian --timeout=3m`);
  // kube-proxy follows the pods' readiness a moment later.
  for (const client of [eu, us]) {
    await expect.poll(async () => await client.pull("first", layerOf("first"))).toBeUndefined();
  }

  for (const tag of pushed) await Promise.all([eu.pull(tag, layerOf(tag)), us.pull(tag, layerOf(tag))]);
  expect(await manual.type("meridian status")).toContain("4 of 4 nodes reachable");
});
