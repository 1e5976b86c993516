/** What a node answers once it knows that it was evicted, or has left. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ROUTES } from "../../../nodes/http/routes.ts";
import { saveCertificate } from "../../../nodes/platform/tls/certificate-directory.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { index } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { startTestCluster, type TestNode } from "../../support/test-node.ts";
import {
  AUTHORIZATION,
  enroll,
  invite,
  type Machine,
  reaches,
  redeem,
  startFounder,
  startMachine,
} from "./enrolled-cluster.ts";

const IMAGE = "/v2/app/manifests/v1";
const { bytes: MANIFEST, mediaType } = index([]);
const PUSH = { headers: { "content-type": mediaType, authorization: AUTHORIZATION }, body: MANIFEST };

const pullAt = async (at: Machine): Promise<number | undefined> => (await at.request(IMAGE)).statusCode;

/** Returns a founder and a member that has served the image twice, and so has it in memory. */
async function startPair(): Promise<readonly [Machine, Machine]> {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");
  await eu.request(IMAGE, { method: "PUT", ...PUSH });
  await eventually(async () => (await pullAt(us)) === 200);
  expect(await pullAt(us)).toBe(200);
  return [eu, us];
}

/** Calls every route without credentials, and returns those that do not answer 503. */
async function answeredRoutes(at: Machine): Promise<readonly string[]> {
  const answered = new Set<string>();
  for (const { method, path } of ROUTES) {
    const filled = path.replace("<digest>", digestOf(MANIFEST)).replaceAll(/<\w+>/g, "app");
    const { statusCode } = await at.request(filled, { method, headers: {} });
    if (statusCode !== 503) answered.add(path.replace(/^\/api\/v1\/(backups|members)\/.*/, "/api/v1/$1"));
  }
  return [...answered].filter((path) => /^\/(v2|api|token)/.test(path));
}

test.for([
  ["evict", "it was evicted"],
  ["leave", "it has left"],
])(
  "after members %s a node serves only status, backups and its admission, also after a restart",
  async ([how, why]) => {
    const [eu, us] = await startPair();

    expect((await eu.cli(`members ${how} us-1`)).exitCode).toBe(0);

    await eventually(async () => (await pullAt(us)) === 503);
    expect((await us.request(IMAGE)).body.toString()).toMatch(new RegExp(`${why}.*members admit us-1`));
    expect(await answeredRoutes(us)).toEqual([
      "/api/v1/cluster",
      "/api/v1/cluster/lag",
      "/api/v1/members",
      "/api/v1/copies/last",
      "/api/v1/backups",
      "/api/v1/openapi.json",
    ]);
    expect(await pullAt(eu)).toBe(200);

    await Promise.all([eu.stop(), us.stop()]);
    await us.start();
    expect(await pullAt(us)).toBe(503);
    expect(await us.cli("status")).toMatchObject({ exitCode: 0, out: expect.stringContaining("members admit us-1") });
    expect((await us.cli("status")).out).not.toContain("conflicts");
    expect(await us.cli(`backup ${join(us.directory, "backup")} --held-only`)).toMatchObject({ exitCode: 0 });
    const environment = { MERIDIAN_CA_FILE: join(us.directory, "ca.crt"), DOCKER_CONFIG: us.data };
    expect(await type(["status", "--server", `https://${us.registry}`], { environment })).toMatchObject({
      exitCode: 4,
      err: expect.stringContaining("MERIDIAN_PASSWORD_FILE"),
    });

    await eu.start();
    expect(await eu.cli("members admit us-1")).toMatchObject({ exitCode: 0 });
    await eventually(async () => (await pullAt(us)) === 200 && (await reaches(eu, us)));
  },
);

async function changeAt(at: Machine, action: string, node: string): Promise<number | undefined> {
  return (await at.request("/api/v1/members", { method: "POST", body: JSON.stringify({ node, action }) })).statusCode;
}

/** Replaces the data of `at` with a backup of it, and declares a total loss. */
async function restoreAfterTotalLoss(at: Machine): Promise<void> {
  const backup = join(at.directory, "backup");
  expect(await at.cli(`backup ${backup} --held-only`)).toMatchObject({ exitCode: 0 });
  await at.stop();
  await rm(at.data, { recursive: true });
  expect(await type(["restore", backup, "--data", at.data, "--total-loss"])).toMatchObject({ exitCode: 0 });
  await at.start();
}

test.for(["evict", "leave"])("after members %s the passwords of a node change no member", async (how) => {
  const [eu, us] = await startPair();
  const ap = await enroll(eu, "ap-1");
  await eventually(async () => await reaches(us, ap));
  await eu.cli(`members ${how} us-1`);
  await eventually(async () => (await pullAt(us)) === 503);

  for (const action of ["evict", "admit", "drain", "undrain", "leave"]) {
    for (const node of ["ap-1", "eu-1"]) expect(await changeAt(us, action, node), `${action} ${node}`).toBe(503);
  }
  expect(await changeAt(us, "admit", "us-1")).toBe(409);
  expect(await changeAt(us, "leave", "us-1")).toBe(how === "leave" ? 200 : 503);
  expect(await pullAt(us)).toBe(503);

  expect(await changeAt(eu, "admit", "us-1")).toBe(200);
  await eventually(async () => (await reaches(us, eu)) && (await reaches(us, ap)) && (await reaches(eu, ap)));
  expect(await changeAt(us, "evict", "ap-1")).toBe(200);
});

test("a node with accounts and a certificate made by hand cannot undo its own leave", async () => {
  const eu = await startFounder();
  const us = await startMachine("us-1", await eu.issueByHand("us-1"), { join: [eu.peer], renew: false });
  await eventually(async () => (await reaches(eu, us)) && (await reaches(us, eu)));
  expect(await changeAt(eu, "leave", "us-1")).toBe(200);

  expect((await us.cli("members admit us-1")).err).toContain("ask another node");
  expect([await changeAt(us, "leave", "eu-1"), await pullAt(us)]).toEqual([503, 503]);

  expect(await changeAt(eu, "admit", "us-1")).toBe(200);
  await eventually(async () => (await pullAt(us)) === 404);
});

test("halves with accounts that have evicted each other both serve, and can admit each other", async () => {
  const [eu, us] = await startPair();
  await us.stop();
  await eu.cli("members evict us-1 --keep-key");
  await eu.stop();
  await us.start();
  await us.cli("members evict eu-1 --keep-key");
  await eu.start();
  expect([await pullAt(eu), await pullAt(us)]).toEqual([200, 200]);

  expect([await changeAt(eu, "admit", "us-1"), await changeAt(us, "admit", "eu-1")]).toEqual([200, 200]);

  await eventually(async () => (await reaches(eu, us)) && (await pullAt(eu)) === 200 && (await pullAt(us)) === 200);
});

test("an evicted node evicts the lost members after a total loss, which counts only until its restore ends", async () => {
  const [eu, us] = await startPair();
  const ap = await enroll(eu, "ap-1");
  await eventually(async () => await reaches(us, ap));
  await eu.cli("members evict us-1");
  await eventually(async () => (await pullAt(us)) === 503);
  await Promise.all([eu.stop(), ap.stop()]);
  await restoreAfterTotalLoss(us);

  // It cannot rotate the key while it lists another member.
  expect(await us.cli("members evict eu-1")).toMatchObject({
    exitCode: 6,
    out: "eu-1 evicted\n",
    err: expect.stringContaining("eu-1 can still sign logins"),
  });
  expect(await changeAt(us, "evict", "ap-1")).toBe(200);
  await eventually(async () => (await pullAt(us)) === 200);

  expect(await changeAt(us, "admit", "ap-1")).toBe(200);
  expect([await pullAt(us), await changeAt(us, "evict", "ap-1")]).toEqual([503, 503]);
});

test("the backup of a node that has left revives a lost cluster", async () => {
  const [eu, us] = await startPair();
  await eu.cli("members leave us-1");
  await eu.stop();
  await restoreAfterTotalLoss(us);

  expect(await us.cli("members admit us-1")).toMatchObject({ exitCode: 0, out: "us-1 alive\n" });

  await eventually(async () => (await pullAt(us)) === 200);
});

test("a replaced machine with the CA's key does not end its revocation by renewing its own certificate", async () => {
  const eu = await startFounder();
  const us = await startMachine(
    "us-1",
    { ...(await eu.issueByHand("us-1")), caKey: eu.files.caKey },
    { join: [eu.peer] },
  );
  await eventually(async () => (await reaches(eu, us)) && (await eu.cli("verify")).exitCode === 0);
  await us.stop();
  const replacement = await enroll(eu, "us-1 --replace");
  await saveCertificate(us.directory, "us-1", await eu.aged(us.files, 200 * 86_400_000));
  await us.start({ caKeyFile: undefined });
  await eventually(async () => us.logged.some((line) => line.startsWith("fenced:")));
  await Promise.all([eu.stop(), us.stop(), replacement.stop()]);
  const { serialNumber } = await us.certificate();

  // A stop waits for the first round of renewal.
  await us.start();
  await us.stop();
  await us.start();

  expect([await pullAt(us), (await us.certificate()).serialNumber]).toEqual([503, serialNumber]);
});

/** Returns a founder, a machine that knows that it was replaced, and its replacement. */
async function startReplaced(): Promise<readonly [Machine, Machine, Machine]> {
  const [eu, us] = await startPair();
  const replacement = await enroll(eu, "us-1 --replace");
  await eventually(async () => us.logged.some((line) => line.startsWith("fenced:")));
  return [eu, us, replacement];
}

test("a machine that learns that it was replaced serves no pulls, also after a restart, until it has a new key", async () => {
  const [eu, us, replacement] = await startReplaced();
  expect([await pullAt(us), await changeAt(us, "evict", "eu-1")]).toEqual([503, 503]);

  await Promise.all([eu.stop(), us.stop(), replacement.stop()]);
  await us.start();

  expect((await us.request(IMAGE)).body.toString()).toContain("us-1 was replaced");
  expect((await fetch(`http://${us.ops}/healthz/region`)).status).toBe(503);
  expect(await us.cli("status")).toMatchObject({ exitCode: 0 });

  await Promise.all([eu.start(), us.stop()]);
  await saveCertificate(us.directory, "us-1", await redeem(eu, await invite(eu, "us-1 --replace")));
  await us.start();
  await eventually(async () => (await pullAt(us)) === 200 && (await reaches(eu, us)));
});

test("the backup of a replaced machine revives a lost cluster, also across a restart", async () => {
  const [eu, us, replacement] = await startReplaced();
  await Promise.all([eu.stop(), replacement.stop()]);

  await restoreAfterTotalLoss(us);

  await eventually(async () => (await pullAt(us)) === 200);
  await us.stop();
  await us.start();
  expect(await pullAt(us)).toBe(200);
});

async function change(at: TestNode, action: string, node: string): Promise<number> {
  return (await at.client.send("POST", "/api/v1/members", { body: JSON.stringify({ node, action }) })).status;
}

test("a node that has left serves again by its own admit, and in rescue mode", async () => {
  await using cluster = await startTestCluster("left");
  const { us } = cluster;
  await us.client.put(IMAGE, { headers: { "content-type": mediaType }, body: MANIFEST });
  expect(await change(us, "leave", "us-1")).toBe(200);
  expect((await us.client.get(IMAGE)).status).toBe(503);
  await us.stop();

  {
    await using rescue = await startConfiguredNode({
      data: us.dataFolder,
      cluster: "left",
      node: "us-1",
      region: "us",
      isRescue: true,
    });
    expect((await rescue.client.get(IMAGE)).status).toBe(200);
  }

  await us.restart();
  expect(await change(us, "admit", "us-1")).toBe(200);
  expect((await us.client.get(IMAGE)).status).toBe(200);
});

test("an evicted node ends its event streams, and serves again once no other member remains", async () => {
  await using cluster = await startTestCluster("halves");
  const { eu, us } = cluster;
  await us.client.put(IMAGE, { headers: { "content-type": mediaType }, body: MANIFEST });
  const events = await fetch(`http://127.0.0.1:${us.port}/api/v1/events`);

  await change(eu, "evict", "us-1");

  await eventually(async () => (await us.client.get(IMAGE)).status === 503);
  await expect(events.text()).resolves.toContain("id: ");
  await change(us, "evict", "eu-1");
  expect((await us.client.get(IMAGE)).status).toBe(503);
  await change(us, "evict", "ap-1");
  expect((await us.client.get(IMAGE)).status).toBe(200);
});
