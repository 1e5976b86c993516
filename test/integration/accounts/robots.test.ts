import { join } from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import type { ClusterJson } from "../../../shared/api/cluster.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { type AccountClient, ADMIN_PASSWORD, basic, startSecuredNode } from "./secured-node.ts";

const DAY_MS = 86_400_000;

const node = await startSecuredNode();
const environment = { MERIDIAN_SERVER: `http://${node.registry}`, DOCKER_CONFIG: join(node.folder, "docker") };
const run = async (line: string, input = ""): Promise<Typed> => await type(line.split(" "), { environment, input });
await run("login -u admin --password-stdin", ADMIN_PASSWORD);
afterEach(() => void vi.useRealTimers());
afterAll(node.stop);

async function robot(action: string, name: string, ...flags: string[]): Promise<AccountClient> {
  return node.as(basic(name, (await run(["robot", action, name, ...flags].join(" "))).out.trim()));
}

async function pushes(...clients: AccountClient[]): Promise<number[]> {
  return await Promise.all(clients.map(async (client) => (await client.post("/v2/app/blobs/uploads/")).status));
}

async function expiringFor(client: AccountClient): Promise<string[] | undefined> {
  const { expiringRobots }: ClusterJson = JSON.parse((await client.api("GET", "cluster")).body.toString());
  return expiringRobots?.map(({ name }) => name);
}

test("a coming expiry shows to administrators, to the robot and in a metric without names, until it is renewed", async () => {
  const nowMs = Date.now();
  vi.setSystemTime(nowMs);
  const series = (state: string, days: number): string =>
    `meridian_robot_expiry_timestamp_seconds{state="${state}"} ${(nowMs + days * DAY_MS) / 1000}\n`;
  const kubelet = await robot("add", "kubelet", "--expires 13d");
  const other = await robot("add", "other", "--expires 15d");

  expect(await run("status")).toMatchObject({ exitCode: 0, out: expect.stringContaining("robot kubelet expires") });
  expect(await Promise.all([node.admin, kubelet, other].map(expiringFor))).toEqual([
    ["kubelet"],
    ["kubelet"],
    undefined,
  ]);
  await expect.poll(node.metrics).toContain(series("valid", 13));
  expect(await node.metrics()).not.toContain("kubelet");

  await robot("renew", "kubelet");
  expect(await expiringFor(node.admin)).toBeUndefined();
  expect(jsonOf(await node.admin.api("GET", "robots"))).toMatchObject({
    robots: [{ name: "kubelet", expires: new Date(nowMs + 90 * DAY_MS).toISOString() }, { name: "other" }],
  });

  vi.setSystemTime(nowMs + 16 * DAY_MS);
  expect((await run("status")).out).toContain("robot other expired");
  expect(JSON.parse((await run("status --format json")).out)).toHaveProperty(
    "alerts",
    expect.arrayContaining([expect.objectContaining({ summary: expect.stringContaining("robot other expired") })]),
  );
  await expect.poll(node.metrics).toContain(series("expired", 15));
  expect(await node.metrics()).toContain(series("valid", 90));
});

test("a renewal without overlap ends all earlier tokens and their bearer tokens, and is audited", async () => {
  const first = await node.robot("leaked", "push app");
  const bearer = node.as(`Bearer ${await first.token()}`);
  const second = await robot("renew", "leaked");
  expect(await pushes(first, bearer, second)).toEqual([202, 202, 202]);

  const third = await robot("renew", "leaked", "--overlap 0");

  expect((await run("audit -n 1")).out).toMatch(/admin +robot.renew +leaked +expires .*, overlap 0ms/);
  expect(await pushes(first, bearer, second, third)).toEqual([401, 401, 401, 202]);
});

test("a node that cannot renew is said to need an upgrade", async () => {
  const json = { errors: [{ code: "UNSUPPORTED", message: "no such endpoint" }] };
  await using old = await startScriptedServer(() => ({ status: 404, json }));

  expect(await run(`robot renew ci --server http://${old.host}`)).toMatchObject({
    exitCode: 3,
    err: expect.stringContaining(`upgrade ${old.host}`),
  });
});

test("only a robot is renewed", async () => {
  expect([(await run("robot renew absent")).exitCode, (await run("robot renew admin")).exitCode]).toEqual([3, 5]);
});

test("the old token works for a day, also on a connection that has used it", async () => {
  const old = await node.robot("ci", "push app");
  expect(await pushes(old)).toEqual([202]);
  const renewed = await robot("renew", "ci");

  vi.setSystemTime(Date.now() + 0.9 * DAY_MS);
  expect(await pushes(old, renewed)).toEqual([202, 202]);
  vi.setSystemTime(Date.now() + 0.1 * DAY_MS);
  expect(await pushes(old, renewed)).toEqual([401, 202]);
});
