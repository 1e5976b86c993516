import { randomBytes } from "node:crypto";
import { rm } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { eventually } from "../../support/eventually.ts";
import { index } from "../../support/fixtures/oci-fixtures.ts";
import { AUTHORIZATION, enroll, invite, type Machine, reaches, redeem, startFounder } from "./enrolled-cluster.ts";

async function logIn(at: Machine): Promise<{ readonly authorization: string }> {
  const { token }: { token: string } = JSON.parse((await at.request("/token")).body.toString());
  return { authorization: `Bearer ${token}` };
}

async function statusWith(headers: { readonly authorization: string }, at: Machine): Promise<number | undefined> {
  return (await at.request("/api/v1/cluster", { headers })).statusCode;
}

async function push(at: Machine, repo: string): Promise<number | undefined> {
  const { bytes: body, mediaType } = index([]);
  const headers = { "content-type": mediaType, authorization: AUTHORIZATION };
  return (await at.request(`/v2/${repo}/manifests/v1`, { method: "PUT", headers, body })).statusCode;
}

async function catalogOf(at: Machine): Promise<string> {
  return (await at.request("/v2/_catalog")).body.toString();
}

test("evict ends sessions and invitations at once, and an open download finishes", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");
  const [headers, invitation, body] = [await logIn(us), await invite(eu, "ap-1"), randomBytes(24 * 1024 * 1024)];
  await eu.request(`/v2/app/blobs/uploads/?digest=${digestOf(body)}`, { method: "POST", body });
  const download = await new Promise<IncomingMessage>((resolve) => {
    get(`https://${eu.registry}/v2/app/blobs/${digestOf(body)}`, { ca: eu.files.ca, headers, agent: false }, resolve);
  });
  expect((await eu.cli("members evict us-1 --dry-run")).err).toContain("end all sessions and open invitations");
  expect(await statusWith(headers, eu)).toBe(200);

  const { out, err } = await eu.cli("members evict us-1");

  expect(out).toBe("us-1 evicted\n");
  expect(err).toMatch(/all sessions and open invitations have ended.*meridian user passwd admin/s);
  expect(await statusWith(headers, eu)).toBe(401);
  expect(digestOf(await buffer(download))).toBe(digestOf(body));
  await expect(redeem(eu, invitation)).rejects.toThrow("withdrawn by an eviction");
  expect(await statusWith(await logIn(eu), eu)).toBe(200);
});

test("--keep-key ends nothing, and a later evict names the member that does not answer", async () => {
  const eu = await startFounder();
  for (const node of ["us-1", "ap-1"]) await (await enroll(eu, node)).stop();
  const session = await logIn(eu);

  expect((await eu.cli("members evict us-1 --keep-key")).err).toContain("the signing key is kept");
  await redeem(eu, await invite(eu, "us-1 --replace --keep-key"));

  expect(await statusWith(session, eu)).toBe(200);
  expect((await eu.cli("members evict us-1")).err).toContain("the old key until they catch up: ap-1\n");
});

test("a replacement rotates the key once, when its token is used, and that token stays repeatable", async () => {
  const eu = await startFounder();
  const old = await enroll(eu, "us-1");
  const { err } = await eu.cli("members invite us-1 --replace --region us --host a.test");
  expect(err).toContain("ends all sessions and other invitations");
  const [token, other, before] = [await invite(eu, "us-1 --replace"), await invite(eu, "ap-1"), await logIn(old)];
  expect(await statusWith(before, eu)).toBe(200);

  const { key } = await redeem(eu, token);
  const after = await logIn(eu);
  await redeem(eu, token, key);

  expect([await statusWith(before, eu), await statusWith(after, eu)]).toEqual([401, 200]);
  await expect(redeem(eu, other)).rejects.toThrow("withdrawn");
});

test("a replacement gets the secrets, and they count as exposed until they are set again", async () => {
  const eu = await startFounder();
  await (await enroll(eu, "us-1")).stop();
  const set = async () =>
    await eu.request("/api/v1/secrets/hub", { method: "PUT", body: Buffer.from('{"value":"v"}') });
  const listAt = async (at: Machine) => (await at.request("/api/v1/secrets")).body.toString();
  await set();

  const us = await enroll(eu, "us-1 --replace");

  expect((await eu.cli("status")).out).toMatch(/secrets must be changed: hub: .* replaced: us-1/);
  await set();
  await eventually(async () => (await listAt(us)).includes('"state":"ok"'));
});

test("the only node with the CA's key leaves only with --force, as its dry run says", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");
  const refusal = { exitCode: 5, err: expect.stringMatching(/would lose the CA's key.*--force/s) };
  const body = Buffer.from(JSON.stringify({ node: "us-1", action: "evict", dryRun: true }));
  const headers = { "content-type": "application/json", authorization: AUTHORIZATION };

  expect((await eu.request("/api/v1/members", { method: "POST", headers, body })).statusCode).toBe(400);
  expect(await us.cli("members leave eu-1 --dry-run")).toMatchObject(refusal);
  expect(await us.cli("members leave eu-1")).toMatchObject(refusal);
  const err = expect.stringContaining("warning: eu-1 has the CA's key");
  expect(await us.cli("members leave eu-1 --dry-run --force")).toMatchObject({ exitCode: 0, out: "", err });
  expect(await us.cli("members leave eu-1 --force")).toMatchObject({ exitCode: 0, out: "eu-1 left\n", err });
});

test.for(["a member", "the node itself"])("a leave at %s names the member that does not answer", async (where) => {
  const eu = await startFounder();
  const [us, ap] = [await enroll(eu, "us-1"), await enroll(eu, "ap-1")];
  const at = where === "a member" ? eu : us;
  await eventually(async () => await reaches(at, ap));
  expect((await at.cli("members leave us-1 --dry-run")).err).not.toContain("warning");
  await ap.stop();
  await eventually(async () => !(await reaches(at, ap)));

  for (const command of ["members leave us-1 --dry-run", "members leave us-1"]) {
    const { err } = await at.cli(command);
    expect(err).toContain("the old key until they catch up: ap-1\n");
    expect(err).toContain("erase the disk of us-1");
  }
});

test("a machine that has left stays out on an empty disk, until it is admitted", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");
  expect((await eu.cli("members leave us-1")).out).toBe("us-1 left\n");
  await us.stop();
  await rm(us.data, { recursive: true });
  expect(await push(eu, "later")).toBe(201);

  await us.start();

  await expect.poll(() => catalogOf(us)).toContain("meridian members admit us-1");
  expect((await eu.cli("members")).out).toMatch(/us-1 +us +left/);
  expect(await eu.cli("members admit us-1")).toMatchObject({ exitCode: 0 });
  await expect.poll(() => catalogOf(us)).toContain("later");
  await eventually(async () => await reaches(eu, us));
});

test("a machine that has left returns by an admission at a member, or by an invitation", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");
  await us.cli("members leave us-1");
  await us.stop();
  await us.start();

  expect((await us.cli("members admit us-1")).err).toContain("ask another node");
  expect((await eu.cli("members admit us-1")).out).toBe("us-1 alive\n");
  expect(await push(us, "back")).toBe(201);
  await expect.poll(() => catalogOf(eu)).toContain("back");

  expect((await eu.cli("members leave us-1")).out).toBe("us-1 left\n");
  await us.stop();
  expect(await catalogOf(await enroll(eu, "us-1 --replace"))).toContain("back");
});

test("a machine that has left and moved returns when it is asked after its admission, and not before", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");
  await us.cli("members leave us-1");
  await us.stop();
  await us.move();
  await us.start();

  expect((await us.cli("members admit us-1")).err).toContain("ask another node");
  expect(await push(us, "early")).toBe(503);
  expect((await eu.cli("members admit us-1")).err).toContain("if it has moved, ask it directly with --server");
  expect(await us.cli("members admit us-1")).toMatchObject({ exitCode: 0, out: "us-1 alive\n" });

  expect(await push(us, "back")).toBe(201);
  await expect.poll(() => catalogOf(eu)).toContain("back");
});

test("a rotation of the key names the members that still accept the old one", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");
  await expect.poll(async () => (await eu.cli("access rotate-key")).err, { timeout: 30_000 }).toBe("");
  await us.stop();

  const { exitCode, err } = await eu.cli("access rotate-key");

  expect(exitCode).toBe(0);
  expect(err).toContain("accept tokens of the old key until they catch up: us-1");
});
