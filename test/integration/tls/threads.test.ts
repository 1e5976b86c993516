/** Layers on a real disk, whose files the TLS threads read themselves, and what happens when a thread is lost. */
import { once } from "node:events";
import { glob, open, readdir, readlink, realpath, truncate, utimes } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { connect, createServer, Socket } from "node:net";
import os from "node:os";
import { join } from "node:path";
import process from "node:process";
import { text } from "node:stream/consumers";
import { connect as connectTls, createServer as createTlsServer } from "node:tls";
import { isDeepStrictEqual } from "node:util";
import type { Worker } from "node:worker_threads";
import { assert, describe, expect, onTestFinished, test, vi } from "vitest";

import { BulkScheduler } from "../../../nodes/http/bulk/bulk-scheduler.ts";
import { manageTls } from "../../../nodes/http/tls/manage-tls.ts";
import type { LogFields } from "../../../nodes/ports/telemetry.ts";
import { HASHED_FIRST_BYTES_MAX } from "../../../shared/limits.ts";
import { narrowListener } from "../../support/clients/narrow-socket.ts";
import { RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { RegistryClient } from "../../support/clients/registry-client.ts";
import { SILENT } from "../../support/fixtures/metadata-fixture.ts";
import { digestOf, EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { CERTIFICATE, SELF_SIGNED } from "../../support/fixtures/tls-server.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { configureTls, registerTlsPort } from "../../support/transport.ts";

const HOST = "127.0.0.1";
/** Hashed while it is sent, and no multiple of any buffer. */
const SIZE = HASHED_FIRST_BYTES_MAX + 12_345;
const LAYER = layer("threads", SIZE);
const PATH = `/v2/app/blobs/${LAYER.digest}`;
/** Well beyond the first bytes of a layer, which the main thread reads. */
const STARTED_BYTES = 256 * 1024;

type TlsNode = Awaited<ReturnType<typeof startNode>>;

async function startNode(threads: number, keys: object = {}) {
  const stack = new AsyncDisposableStack();
  onTestFinished(async () => await stack.disposeAsync());
  const folder = await temporaryFolder();
  stack.defer(folder.remove);
  const data = join(folder.path, "data");
  const errors: string[] = [];
  const requests: LogFields[] = [];
  const config = { data, ...(await configureTls(folder.path, threads)), ...keys };
  const node = await startConfiguredNode(config, (level, event, fields = {}) => {
    if (level === "error") errors.push(event);
    if (event === "request") requests.push(typeof fields === "function" ? fields() : fields);
  });
  stack.use(node);
  const { port } = node.client;
  stack.use(registerTlsPort(port));
  const client = new RegistryClient(HOST, port);
  stack.defer(() => client.close());
  expect(await node.metrics()).toContain(`meridian_tls_threads ${threads}\n`);
  return { ...node, client, port, data, errors, requests, stack };
}

/** Returns the layer's file, and leaves no connection open. */
async function pushLayer(node: TlsNode): Promise<string> {
  await node.client.pushManifest("app", "v1", image({ layers: [LAYER] }), [EMPTY, LAYER]);
  node.client.close();
  await expectConnections(node, 0);
  const [file] = await Array.fromAsync(glob(`${node.data}/blobs/**/*${LAYER.digest.slice(-32)}`));
  if (file === undefined) throw new Error("the layer has no file");
  return await realpath(file);
}

async function expectConnections({ metrics }: TlsNode, count: number): Promise<void> {
  await expect.poll(metrics).toContain(`meridian_http_connections{listener="registry"} ${count}\n`);
}

/** Reads the beginning of the layer, and no more until `finish`, which returns all that has arrived. */
async function startDownload({ port, stack }: TlsNode) {
  narrowListener(port, 64 * 1024);
  const connection = stack.use(await RawConnection.open(port));
  await connection.write(requestHead("GET", PATH, ["Connection: close"]));
  const start = await connection.bodyStart(STARTED_BYTES);
  return { abort: () => connection.destroy(), finish: async () => Buffer.concat([start, await connection.rest()]) };
}

/** The list grows with each TLS thread that becomes ready. */
function watchTlsThreads(): readonly Worker[] {
  const workers: Worker[] = [];
  const onWorker = (worker: Worker): void => {
    worker.once("message", (events: unknown) => {
      if (isDeepStrictEqual(events, [{ kind: "ready" }])) workers.push(worker);
    });
  };
  process.on("worker", onWorker);
  onTestFinished(() => void process.off("worker", onWorker));
  return workers;
}

/** Returns the path or the socket of each descriptor of this process. */
async function openDescriptors(): Promise<readonly string[]> {
  const numbers = await readdir("/proc/self/fd");
  return await Promise.all(numbers.map(async (number) => await readlink(`/proc/self/fd/${number}`).catch(() => "")));
}

function pretendCores(cores: number): void {
  // oxlint-disable-next-line vitest/no-restricted-vi-methods -- the machine may have fewer cores
  const parallelism = vi.spyOn(os, "availableParallelism").mockReturnValue(cores);
  syncBuiltinESMExports();
  onTestFinished(() => {
    parallelism.mockRestore();
    syncBuiltinESMExports();
  });
}

test("a thread that dies costs only its connections, and is replaced", needs("linux"), async () => {
  const workers = watchTlsThreads();
  const node = await startNode(2);
  const file = await pushLayer(node);
  // Each goes to the thread with the fewest connections.
  const downloads = await Array.fromAsync({ length: 4 }, async () => await startDownload(node));

  await workers[0]?.terminate();

  const bodies = await Promise.all(downloads.map(async ({ finish }) => await finish()));
  expect(bodies.filter((body) => digestOf(body) === LAYER.digest)).toHaveLength(2);
  expect(bodies.filter(({ length }) => length < SIZE)).toHaveLength(2);
  await expectConnections(node, 0);
  await expect.poll(openDescriptors).not.toContain(file);
  await expect.poll(node.metrics).toContain("meridian_tls_threads 2\n");
  // A HEAD denies a layer that is marked unreadable.
  expect((await node.client.head(PATH)).status).toBe(200);
  const later = await Array.fromAsync({ length: 2 }, async () => await startDownload(node));
  for (const { finish } of later) expect(digestOf(await finish())).toBe(LAYER.digest);
  expect(node.errors).toEqual(["a TLS thread failed, and is restarted"]);
});

test.for([
  { cores: 2, firstOnMainThread: true },
  { cores: 4, firstOnMainThread: false },
])(
  "by default on $cores cores, the first connections stay on the main thread: $firstOnMainThread",
  needs("linux"),
  async ({ cores, firstOnMainThread }) => {
    pretendCores(cores);
    const folder = await temporaryFolder();
    onTestFinished(folder.remove);
    const { tls } = await configureTls(folder.path, cores);
    const workers = watchTlsThreads();
    const node = await startNode(cores, { tls: { certFile: tls?.certFile, keyFile: tls?.keyFile } });
    await pushLayer(node);
    const first = await startDownload(node);
    for (let count = 1; count < 100; count += 1) node.stack.use(await RawConnection.open(node.port));
    const later = await startDownload(node);

    await Promise.all(workers.map(async (worker) => await worker.terminate()));

    const survived = { first: (await first.finish()).length === SIZE, later: (await later.finish()).length === SIZE };
    expect(survived).toEqual({ first: firstOnMainThread, later: false });
  },
);

test.for([
  { queue: "files", isMoved: true },
  { queue: "streams", isMoved: true },
  { queue: "uploads", isMoved: false },
] as const)(
  "by default on two cores, a connection goes to a thread while the main thread is busy with $queue: $isMoved",
  async ({ queue, isMoved }) => {
    pretendCores(2);
    const scheduler = new BulkScheduler(() => undefined);
    const deps = { tls: SELF_SIGNED, handshakeTimeoutMs: 10_000, telemetry: SILENT, onWaited: () => undefined };
    const threads = manageTls(createTlsServer(), { ...deps, scheduler });
    await using stack = new AsyncDisposableStack();
    const listener = stack.use(createServer().listen(0, HOST));
    stack.defer(async () => await threads.stop());
    await threads.start(undefined);
    const address = listener.address();
    assert(typeof address === "object" && address !== null);
    const goesToThread = async (): Promise<boolean> => {
      const { promise, resolve } = Promise.withResolvers<boolean>();
      listener.once("connection", (socket) => {
        resolve(threads.handOver(socket, 0) !== undefined);
        socket.destroy();
      });
      stack.adopt(connect(address.port, HOST), (socket) => void socket.destroy());
      return await promise;
    };

    const slot = await scheduler[queue].acquire(0, new AbortController().signal);
    const during = await goesToThread();
    slot.release();

    expect({ during, after: await goesToThread() }).toEqual({ during: isMoved, after: false });
  },
);

test("clients are served while the only thread is dead", async () => {
  const workers = watchTlsThreads();
  const node = await startNode(1);

  await workers[0]?.terminate();

  expect((await node.client.get("/v2/")).status).toBe(200);
  expect(node.errors).toEqual(["a TLS thread failed, and is restarted"]);
});

test("a Node that cannot pass sockets serves on the main thread", async () => {
  const workers = watchTlsThreads();
  const node = await startNode(1);
  let refusals = 0;
  for (const worker of workers) {
    const post = worker.postMessage.bind(worker);
    worker.postMessage = (message, transferred = []) => {
      if (!transferred.some((item) => item instanceof Socket)) return post(message, transferred);
      refusals += 1;
      throw new DOMException("Found invalid object in transferList", "DataCloneError");
    };
  }

  await pushLayer(node);

  expect(digestOf((await node.client.get(PATH)).body)).toBe(LAYER.digest);
  expect(refusals).toBeGreaterThan(0);
  expect(node.errors).toEqual([]);
});

describe.each([0, 2])("with %i TLS threads", (threads) => {
  test("each client is logged with its address, and has its own limits", needs("linux"), async () => {
    const node = await startNode(threads, { limits: { connectionsPerClient: 2, uploadsPerClient: 1 } });
    const dial = (localAddress: string): Socket =>
      node.stack.adopt(connect({ host: HOST, port: node.port, localAddress }), (socket) => void socket.destroy());
    const startUpload = async (tcp: Socket): Promise<number> => {
      const socket = connectTls({ socket: tcp, host: HOST, ca: CERTIFICATE });
      socket.write(requestHead("POST", "/v2/app/blobs/uploads/", ["Content-Length: 0"]));
      const [head] = await once(socket, "data");
      return Number(String(head).split(" ")[1]);
    };
    const first = dial("127.0.0.2");

    expect(await startUpload(first)).toBe(202);
    expect(await startUpload(dial("127.0.0.2"))).toBe(429);
    // Two are served, one waits, and the fourth is refused.
    const silent = [dial("127.0.0.4"), dial("127.0.0.4"), dial("127.0.0.4")];
    expect(await text(dial("127.0.0.4"))).toBe("");
    expect(await node.metrics()).toContain('meridian_http_rejected_total{reason="connections"} 1\n');
    expect(await startUpload(dial("127.0.0.3"))).toBe(202);
    for (const socket of [first, ...silent]) socket.destroy();
    await expectConnections(node, 2);
    expect(await startUpload(dial("127.0.0.2"))).toBe(429);

    await expect
      .poll(() => node.requests.filter(({ method }) => method === "POST").map(({ remote }) => remote))
      .toEqual(["127.0.0.2", "127.0.0.2", "127.0.0.3", "127.0.0.2"]);
  });

  test("a large upload comes back exactly: whole, in a range and in several parts", async () => {
    const node = await startNode(threads);
    await pushLayer(node);
    const ranges = [
      [1, 70_000],
      [100_003, 100_003],
      [1_000_001, 3_000_000],
      [SIZE - 200_001, SIZE - 1],
    ] as const;
    const expected = ranges.map(([first, last]) => digestOf(LAYER.bytes.subarray(first, last + 1)));
    const names = ranges.map((range) => range.join("-"));
    const getRange = async (name: string) => await node.client.get(PATH, { Range: `bytes=${name}` });

    const singles = await Promise.all(names.map(getRange));
    const multipart = await getRange(names.join(","));

    expect(singles.map(({ body }) => digestOf(body))).toEqual(expected);
    const boundary = multipart.headers["content-type"]?.split("boundary=")[1];
    const parts = `\r\n${multipart.body.toString("latin1")}`.split(`\r\n--${boundary}`).slice(1, -1);
    const contents = parts.map((part) => Buffer.from(part.slice(part.indexOf("\r\n\r\n") + 4), "latin1"));
    expect(contents.map((bytes) => digestOf(bytes))).toEqual(expected);
    expect(digestOf((await node.client.get(PATH)).body)).toBe(LAYER.digest);
  });

  test.each([
    ["all of it", [], SIZE],
    ["an intact range", ["Range: bytes=0-999999"], 1_000_000],
  ])("the end of an unverified layer is sent only if the layer is valid: %s", async (_, headers, length) => {
    const node = await startNode(threads);
    const file = await pushLayer(node);
    const download = async (): Promise<Buffer> => {
      using connection = await RawConnection.open(node.port);
      await connection.write(requestHead("GET", PATH, [...headers, "Connection: close"]));
      expect((await connection.reply("HEAD")).status).toBeLessThan(300);
      return await connection.rest();
    };

    // Any change of the file makes the node verify it again.
    await utimes(file, 1, 1);
    expect(digestOf(await download())).toBe(digestOf(LAYER.bytes.subarray(0, length)));
    await using handle = await open(file, "r+");
    await handle.write("corrupt", SIZE - 1_000_000);

    expect((await download()).length).toBeLessThan(length);
  });

  test.each([1, 3])(
    "a file that is truncated during %i downloads breaks them, and no more",
    needs("linux"),
    async (count) => {
      const node = await startNode(threads);
      const file = await pushLayer(node);
      const downloads = await Array.fromAsync({ length: count }, async () => await startDownload(node));

      await truncate(file, Math.floor(SIZE / 2));

      for (const { finish } of downloads) {
        const body = await finish();
        expect([body.length, digestOf(body)]).toEqual([
          Math.floor(SIZE / 2),
          digestOf(LAYER.bytes.subarray(0, body.length)),
        ]);
      }
      expect((await node.client.get("/v2/")).status).toBe(200);
      expect(await node.metrics()).toContain(`meridian_tls_threads ${threads}\n`);
      expect((await node.client.get(PATH)).status).not.toBe(200);
    },
  );

  test("a file that has been repaired is not served from the blocks of the damaged one", needs("linux"), async () => {
    const node = await startNode(threads);
    const file = await pushLayer(node);
    const download = async () => digestOf(await (await startDownload(node)).finish());
    const [first, second] = [await startDownload(node), await startDownload(node)];
    await using handle = await open(file, "r+");
    await handle.write("corrupt", SIZE - 1_000_000);
    first.abort();
    expect(digestOf(await second.finish())).not.toBe(LAYER.digest);

    await handle.write(LAYER.bytes, 0, SIZE, 0);

    expect([await download(), await download()]).toEqual([LAYER.digest, LAYER.digest]);
  });

  test("a graceful stop finishes a running download, and closes the other connections", needs("linux"), async () => {
    const node = await startNode(threads, { shutdownGrace: "50s" });
    await pushLayer(node);
    const download = await startDownload(node);
    using idle = await RawConnection.open(node.port);
    await idle.write(requestHead("GET", "/v2/"));
    await idle.reply();
    const withoutHandshake = text(connect(node.port, HOST));
    await expectConnections(node, 3);

    const stopped = node.stop();

    expect(await idle.isAtEnd()).toBe(true);
    expect(node.requests.map(({ path }) => path)).not.toContain(PATH);
    expect(digestOf(await download.finish())).toBe(LAYER.digest);
    await stopped;
    expect(await withoutHandshake).toBe("");
    expect(node.errors).toEqual([]);
  });

  test("aborted downloads leave no descriptor open", needs("linux"), async () => {
    const node = await startNode(threads);
    const file = await pushLayer(node);
    const before = new Set(await openDescriptors());
    const isNewSocket = (target: string): boolean => target.startsWith("socket:") && !before.has(target);
    const opened = async () => (await openDescriptors()).filter((target) => target === file || isNewSocket(target));
    const downloads = await Promise.all(Array.from({ length: 12 }, async () => await startDownload(node)));
    expect(await opened()).toContain(file);

    for (const { abort } of downloads) abort();
    // These leave before their first byte.
    for (let count = 0; count < 12; count += 1) {
      using connection = await RawConnection.open(node.port);
      await connection.write(requestHead("GET", PATH));
    }

    await expect.poll(opened).toEqual([]);
    await expectConnections(node, 0);
    expect(node.errors).toEqual([]);
  });
});
