/** A node with `ulimit -n 1024` and more clients than that. */
import { once } from "node:events";
import { readdir } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

import { requestHead } from "../../support/clients/raw-http.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { digestOf, EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { meridian } from "../../support/torture/harness/store-process.ts";

const FILES_MAX = 1_024;
/** More than the kernel buffers for a client that does not read. */
const LARGE = layer("large", 16 * 1024 * 1024);
const SLOW_UPLOAD = [
  requestHead("POST", `/v2/app/blobs/uploads/?digest=${LARGE.digest}`, [`Content-Length: ${LARGE.bytes.length}`]),
  LARGE.bytes.subarray(0, 300 * 1024),
];

/** `dial` takes turns among that many client addresses. */
async function startLimitedNode(addresses = 8) {
  const folder = await temporaryFolder();
  onTestFinished(folder.remove);
  const wrapper = ["prlimit", `--nofile=${FILES_MAX}:${FILES_MAX}`];
  const node = await meridian({ wrapper, environment: { MERIDIAN_LOG_LEVEL: "info" } })(folder.path);
  onTestFinished(async () => await node.kill());
  const sockets: Socket[] = [];
  const disconnect = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  onTestFinished(disconnect);
  const dial = (...writes: readonly (string | Uint8Array)[]): Socket => {
    const localAddress = `127.0.1.${1 + (sockets.length % addresses)}`;
    const socket = connect({ host: "127.0.0.1", port: node.client.port, localAddress }).on("error", () => undefined);
    for (const bytes of writes) socket.write(bytes);
    sockets.push(socket);
    return socket;
  };
  const ops = async (path: string): Promise<Response> => await fetch(`http://${node.addresses.ops}${path}`);
  const openFiles = async (): Promise<number> => (await readdir(`/proc/${node.pid}/fd`)).length;
  return { node, folder: folder.path, dial, disconnect, ops, openFiles };
}

test("400 downloads of one layer run at once, and share its file", needs("linux"), async () => {
  const { node, dial, openFiles } = await startLimitedNode();
  await node.client.pushBlob("app", LARGE.bytes);

  const statuses = await Promise.all(
    Array.from({ length: 400 }, async () => {
      const socket = dial(requestHead("GET", `/v2/app/blobs/${LARGE.digest}`));
      await once(socket, "readable");
      return String(socket.read(12));
    }),
  );

  expect(new Set(statuses)).toEqual(new Set(["HTTP/1.1 200"]));
  expect(await openFiles()).toBeLessThan(700);
});

test.for([
  { addresses: 1, others: "pull, push, and ask for the status" },
  { addresses: 8, others: "pull, and ask for the status" },
])("while $addresses addresses send 220 slow uploads, others $others", needs("linux"), async ({ addresses }) => {
  const { node, dial, ops } = await startLimitedNode(addresses);
  const [stored, pushed] = [layer("stored", 1024 * 1024), layer("pushed", 1024 * 1024)];
  await node.client.pushBlob("app", stored.bytes);
  node.client.close();

  for (let count = 0; count < 220; count += 1) await once(dial(...SLOW_UPLOAD), "connect");
  await expect.poll(async () => await (await ops("/metrics")).text()).toContain('connections{listener="registry"} 220');

  expect(digestOf((await node.client.getBlob("app", stored.digest)).body)).toBe(stored.digest);
  expect((await node.client.get("/healthz/region")).status).toBe(200);
  expect((await node.client.get("/api/v1/cluster")).status).toBe(200);
  if (addresses === 1) expect(await node.client.pushBlob("app", pushed.bytes)).toBe(pushed.digest);
});

test("a flood of uploads leaves descriptors for the store, a peer and the health checks", needs("linux"), async () => {
  const { node, folder, dial, disconnect, ops, openFiles } = await startLimitedNode();
  await using peer = await startConfiguredNode({
    data: join(folder, "us"),
    node: "us-1",
    region: "us",
    join: [node.addresses.peer],
  });
  const [ours, theirs] = [layer("ours", 1024 * 1024), layer("theirs", 1024 * 1024)];
  await node.client.pushBlob("app", ours.bytes);
  const metrics = async (): Promise<string> => await (await ops("/metrics")).text();

  for (let count = 0; count < 1.5 * FILES_MAX; count += 1) {
    await once(dial(...SLOW_UPLOAD), "connect").catch(() => undefined);
  }
  await expect.poll(metrics).toMatch(/limit_refusals_total\{limit="ulimit -n"\} [1-9]/);

  expect(await openFiles()).toBeLessThan(FILES_MAX - 200);
  expect((await ops("/healthz/region")).status).toBe(200);
  await expect.poll(async () => digestOf((await peer.client.getBlob("app", ours.digest)).body)).toBe(ours.digest);
  for (const { bytes } of [EMPTY, theirs]) await peer.client.pushBlob("app", bytes);
  await peer.client.pushManifest("app", "v1", image({ config: EMPTY, layers: [theirs] }));
  await expect
    .poll(async () => jsonOf(await peer.client.get("/api/v1/cluster")))
    .toMatchObject({ members: [{ self: true }, { tags: 1, alerts: [{ advice: "raise ulimit -n" }] }] });

  disconnect();
  node.client.close();
  await expect.poll(async () => (await node.client.getManifest("app", "v1").catch(() => undefined))?.status).toBe(200);
  expect(await node.client.pushBlob("app", LARGE.bytes)).toBe(LARGE.digest);
  expect(node.log.filter((line) => /"level":"error"|too many (open )?files|EMFILE/i.test(line))).toEqual([]);
});
