import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test, vi } from "vitest";
import { START_FILE } from "../../../shared/package-files.ts";
import { type } from "../../support/clients/cli-session.ts";
import { artifact, EMPTY } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { S3_ENVIRONMENT } from "../../support/servers/s3-server.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { expectImages, imageOf, layerOf, pushImage, REPO } from "../storage/images.ts";
import { applyPolicy, backup, restore, scratchPaths } from "./commands.ts";

const GATE = 'security: [{ match: "**", unscanned: block }]';
const newFolder = await scratchPaths();

/** Runs `VARIABLE=… meridian serve …` until `cleanup` ends, and returns the address of its registry. */
async function serve(words: readonly string[], cleanup: AsyncDisposableStack): Promise<string> {
  const command = words.flatMap((word) => (word === "meridian" ? [process.execPath, fileURLToPath(START_FILE)] : word));
  const child = spawn("env", command);
  const exited = once(child, "exit");
  cleanup.defer(async () => {
    child.kill();
    expect(await exited).toEqual([0, null]);
  });
  for await (const line of createInterface(child.stderr)) {
    const address = /"registry":"([^"]+)"/.exec(line)?.[1];
    if (address !== undefined) return address;
  }
  throw new Error("the node did not start");
}

test("a rescue brings back an image that retention, never and a gate would each withhold", async () => {
  const [dir, data] = [newFolder(), newFolder()];
  await using cleanup = new AsyncDisposableStack();
  await using us = await startConfiguredNode({ data: newFolder(), node: "us-1", region: "us" });
  await using eu = await startConfiguredNode({ data: newFolder(), join: [us.peer] });
  for (const tag of ["v1", "v2"]) await pushImage(eu.client, tag);
  const signature = artifact(imageOf("v1"), "application/vnd.example.signature");
  await eu.client.pushManifest(REPO, signature.digest, signature, [EMPTY]);
  // Retention waits for the absent member, so the snapshot has both the rule and the tag.
  await us.stop();
  const never = 'replication: [{ match: "**", regions: { eu: eager, "*": never } }]';
  await applyPolicy(eu, newFolder(), [GATE, never, 'retention: [{ match: "**", keepLast: 1 }]'].join("\n"));
  const { snapshot } = await backup(eu, dir, "--held-only");
  await using live = await startConfiguredNode({ data: newFolder() });

  expect(await type(["restore", dir, "--data", data, "--snapshot", snapshot])).toMatchObject({ exitCode: 0 });
  const listeners = ["MERIDIAN_LISTEN_REGISTRY=127.0.0.1:0", "MERIDIAN_LISTEN_OPS=127.0.0.1:0"];
  const rescue = await serve([`MERIDIAN_DATA=${data}`, ...listeners, "meridian", "serve", "--rescue"], cleanup);
  const copy = ["copy", "--referrers", `${rescue}/${REPO}:v1`, `${live.registry}/${REPO}:v1`];
  expect(await type(copy)).toMatchObject({ exitCode: 0 });

  await expectImages(live.client, ["v1"]);
  expect((await live.client.getManifest(REPO, signature.digest)).status).toBe(200);
});

test("a restore into a spare directory refuses the bucket of the node that MERIDIAN_CONFIG names", async () => {
  const [dir, own, spare, file] = [newFolder(), newFolder(), newFolder(), newFolder()];
  await using node = await startConfiguredNode({ data: newFolder() });
  await pushImage(node.client, "v1");
  await backup(node, dir);
  await using bucket = await startScriptedServer(() => ({ status: 403 }));
  for (const [name, value] of Object.entries(S3_ENVIRONMENT)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());
  const storage = { driver: "s3", s3: { bucket: "images", endpoint: `http://${bucket.host}` } };
  const restoreWith = async (config: object, data: string) => {
    await writeFile(file, JSON.stringify({ data: own, ...config }));
    return await type(["restore", dir, "--data", data, "-q"], { environment: { MERIDIAN_CONFIG: file } });
  };

  const refused = await restoreWith({ storage }, spare);

  expect(refused).toMatchObject({ exitCode: 2, err: expect.stringContaining(`--config ${file}`) });
  expect(bucket.received).toEqual([]);
  expect(await restoreWith({}, spare)).toMatchObject({ exitCode: 0, err: "" });
  expect(await restoreWith({ storage }, own)).toMatchObject({ exitCode: 8, err: expect.stringContaining("403") });
  expect(bucket.received).not.toEqual([]);
});

test("a rescue node enforces accounts, opens the gate only to administrators, and takes no writes", async () => {
  const [data, adminPasswordFile, password] = [newFolder(), newFolder(), "a long test password"];
  await writeFile(adminPasswordFile, password);
  const auth = { adminPasswordFile };
  const as = (name: string) => ({
    authorization: `Basic ${btoa(`${name}:${password}`)}`,
    "content-type": "application/json",
  });
  await using open = await startConfiguredNode({ data });
  await pushImage(open.client, "v1");
  await applyPolicy(open, newFolder(), GATE);
  await open.stop();
  await expect(startConfiguredNode({ data, auth, isRescue: true })).rejects.toThrow("cannot set them up");
  await using node = await startConfiguredNode({ data, auth });
  const changes = {
    users: { name: "reader", password },
    "access/grant": { who: "reader", rights: ["pull"], match: "**" },
  };
  for (const [path, json] of Object.entries(changes)) {
    expect(
      (await node.client.post(`/api/v1/${path}`, { headers: as("admin"), body: JSON.stringify(json) })).status,
    ).toBe(200);
  }
  await node.stop();

  await using rescue = await startConfiguredNode({ data, auth, isRescue: true });

  const { client } = rescue;
  const issued = await client.get(`/token?scope=repository:${REPO}:pull`, as("admin"));
  const { token }: { token: string } = JSON.parse(issued.body.toString());
  for (const path of [`/v2/${REPO}/manifests/v1`, `/v2/${REPO}/blobs/${layerOf("v1").digest}`]) {
    expect((await client.get(path, { authorization: `Bearer ${token}` })).status).toBe(200);
    expect((await client.get(path, as("reader"))).body.toString()).toContain("scan");
    expect((await client.get(path)).status).toBe(401);
    expect((await client.delete(path, as("admin"))).status).toBe(405);
  }
  expect((await client.get(`/v2/${REPO}/tags/list`, as("reader"))).status).toBe(200);
});

test("a rescue node with a live node's configuration neither takes its peer port nor asks it", async () => {
  const dir = newFolder();
  await using us = await startConfiguredNode({ data: newFolder(), node: "us-1", region: "us" });
  await using eu = await startConfiguredNode({ data: newFolder(), join: [us.peer] });
  await backup(eu, dir, "--all");
  await pushImage(us.client, "later");
  const listen = { registry: "127.0.0.1:0", ops: "127.0.0.1:0", peer: eu.peer };

  await using rescue = await startConfiguredNode({ data: await restore(dir), join: [us.peer], listen, isRescue: true });

  expect((await rescue.client.getManifest(REPO, "later")).status).toBe(404);
  expect((await rescue.client.get("/readyz")).status).toBe(200);
  expect((await rescue.client.get("/healthz/region")).status).toBe(503);
  await expect(startConfiguredNode({ data: dir, isRescue: true })).rejects.toThrow("no data directory");
});

test("a rescue node lists the policy's webhooks, and says that it sends nothing", async () => {
  const data = newFolder();
  await using node = await startConfiguredNode({ data });
  await applyPolicy(node, newFolder(), "webhooks: [{ name: chat, urlSecret: a }, { name: deploy, urlSecret: b }]");
  await node.stop();
  await using rescue = await startConfiguredNode({ data, isRescue: true });

  const { out } = await type(["webhook", "list", "--server", `http://${rescue.registry}`]);

  for (const name of ["chat", "deploy"]) {
    expect(out).toMatch(new RegExp(`^${name} .* paused [^]*^! ${name} at .*sends nothing in rescue mode$`, "m"));
  }
});
