import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import type { Socket } from "node:net";
import { setImmediate as nextTurn } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { describe, expect, test } from "vitest";
import { UNSENT_RESPONSES_MAX } from "../../../../nodes/http/server/fast-path.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../../shared/oci/media-types.ts";
import { unawaited } from "../../../../shared/unawaited.ts";
import { narrowListener } from "../../../support/clients/narrow-socket.ts";
import { field, RawConnection, type RawReply, requestHead } from "../../../support/clients/raw-http.ts";
import { eventually } from "../../../support/eventually.ts";
import { CERTIFICATE, SELF_SIGNED } from "../../../support/fixtures/tls-server.ts";
import { needs } from "../../../support/runner/requirements.ts";
import { type ListeningNode, listen } from "../listening-node.ts";
import { ask, exchange, KIB } from "./cached-reads.ts";

/** Long enough for a write to reach a TLS thread and be reported back on a busy machine. */
const IDLE_MS = 500;
const SMALL = Buffer.alloc(4 * KIB, "small");
const CONFIG = Buffer.from("{}");

/** Returns an answer without the headers that always differ. */
function comparable({ status, fields, body }: RawReply): unknown {
  const told = fields.filter(([name]) => !["Date", "Keep-Alive", "Connection", "X-Request-Id"].includes(name));
  return { status, fields: Object.fromEntries(told), body: body.toString() };
}

function wasCached({ telemetry }: ListeningNode): boolean {
  return telemetry.logs.findLast(({ event }) => event === "request")?.fields["cached"] === true;
}

async function pushImage(node: ListeningNode, name: string, more: object = {}): Promise<string> {
  await node.push("team/app", CONFIG);
  const config = { mediaType: "application/vnd.oci.empty.v1+json", digest: digestOf(CONFIG), size: CONFIG.length };
  const document = {
    schemaVersion: 2,
    mediaType: OCI_IMAGE_MANIFEST,
    config,
    layers: [],
    annotations: { name },
    ...more,
  };
  const body = JSON.stringify(document);
  const headers = [`Content-Type: ${OCI_IMAGE_MANIFEST}`, `Content-Length: ${Buffer.byteLength(body)}`];
  const reply = await exchange(node, "PUT", requestHead("PUT", "/v2/team/app/manifests/v1", headers) + body);
  return field(reply, "docker-content-digest") ?? "";
}

const REQUESTS = "http.server.request.start";

/** The server's sockets, in this process, that have received a request. */
class AnsweringSockets {
  readonly #sockets = new Set<Socket>();
  readonly #onRequest = (message: unknown): void => {
    if (!hasSocket(message)) return;
    if (!this.#sockets.has(message.socket)) this.#onFirst(message.socket);
    this.#sockets.add(message.socket);
  };
  readonly #onFirst: (socket: Socket) => void;

  /** Calls `onFirst` with each socket when its first request arrives, before that is answered. */
  constructor(onFirst: (socket: Socket) => void = () => undefined) {
    this.#onFirst = onFirst;
    subscribe(REQUESTS, this.#onRequest);
  }

  /** Reports whether the system has not yet taken all of an answer. */
  isAnyHeldBack(): boolean {
    return [...this.#sockets].some(({ writableLength }) => writableLength > 0);
  }

  [Symbol.dispose](): void {
    unsubscribe(REQUESTS, this.#onRequest);
  }
}

function hasSocket(message: unknown): message is { readonly socket: Socket } {
  return typeof message === "object" && message !== null && "socket" in message;
}

describe("a repeated read", () => {
  test.each(["GET", "HEAD"])(
    "gets the same answer from the fast path: a %s of a manifest and a blob",
    async (method) => {
      await using node = await listen();
      const digest = await pushImage(node, "one");
      const blob = await node.push("team/app", SMALL);

      for (const target of ["/v2/team/app/manifests/v1", `/v2/team/app/manifests/${digest}`, blob]) {
        // A query keeps a request from the cache.
        const first = await ask(node, method, `${target}?`);
        expect(wasCached(node)).toBe(false);
        // A GET puts the bytes into memory, so that the next request takes the fast path.
        await ask(node, "GET", target);

        expect(comparable(await ask(node, method, target))).toEqual(comparable(first));
        expect(wasCached(node)).toBe(true);
      }
    },
  );

  test("takes the fast path with containerd's ns too", async () => {
    await using node = await listen();
    const target = `${await node.push("team/app", SMALL)}?ns=registry.test`;
    const slow = await ask(node, "GET", `${target}&`);
    await ask(node, "GET", target);

    expect(comparable(await ask(node, "GET", target))).toEqual(comparable(slow));
    expect(wasCached(node)).toBe(true);
  });

  test("returns what a tag names now, not what it named before", async () => {
    await using node = await listen();
    const first = await pushImage(node, "one");
    await ask(node, "GET", "/v2/team/app/manifests/v1");

    const second = await pushImage(node, "two");
    const reply = await ask(node, "GET", "/v2/team/app/manifests/v1");

    expect(field(reply, "docker-content-digest")).toBe(second);
    expect(second).not.toBe(first);
  });

  test.each(["manifest", "blob"])("is a miss once the %s is deleted", async (kind) => {
    await using node = await listen();
    const digest = await pushImage(node, "one");
    const target = kind === "blob" ? await node.push("team/app", SMALL) : `/v2/team/app/manifests/${digest}`;
    for (const method of ["GET", "HEAD"]) expect((await ask(node, method, target)).status).toBe(200);

    expect((await ask(node, "DELETE", target)).status).toBe(202);

    for (const method of ["GET", "HEAD"]) expect((await ask(node, method, target)).status).toBe(404);
  });

  test("gives no access to another repository", async () => {
    await using node = await listen();
    const blob = await node.push("team/app", SMALL);
    await ask(node, "GET", blob);
    const elsewhere = blob.replace("team/app", "other/app");

    expect((await ask(node, "GET", elsewhere)).status).toBe(404);
    expect((await ask(node, "GET", blob)).status).toBe(200);
    expect((await ask(node, "HEAD", elsewhere)).status).toBe(404);
  });

  test("respects conditions and ranges", async () => {
    await using node = await listen();
    const digest = await pushImage(node, "one");
    const blob = await node.push("team/app", SMALL);
    const targets = ["/v2/team/app/manifests/v1", blob];
    for (const target of targets) await ask(node, "GET", target);

    const statusOf = async (target: string, header: string): Promise<number> =>
      (await ask(node, "GET", target, [header])).status;
    expect(await statusOf("/v2/team/app/manifests/v1", `If-None-Match: "${digest}"`)).toBe(304);
    expect(await statusOf("/v2/team/app/manifests/v1", 'If-Match: "sha256:other"')).toBe(412);
    expect(await statusOf(blob, `If-None-Match: "${digestOf(SMALL)}"`)).toBe(304);
    expect(await statusOf(blob, 'If-Match: "sha256:other"')).toBe(412);
    const part = await ask(node, "GET", blob, ["Range: bytes=1-3"]);
    expect([part.status, part.body.toString()]).toEqual([206, "mal"]);
  });

  test("is logged and counted like any other: one line, one sample, its bytes", async () => {
    await using node = await listen();
    const blob = await node.push("team/app", SMALL);
    await ask(node, "GET", blob);

    await ask(node, "GET", blob, ["User-Agent: crane/1"]);

    const lines = node.telemetry.logs.filter(({ event }) => event === "request").map(({ fields }) => fields);
    expect(lines.at(-1)).toEqual({
      ...lines.at(-2),
      requestId: expect.any(String),
      waitedMs: undefined,
      durationMs: expect.any(Number),
      userAgent: "crane/1",
      cached: true,
    });
    const route = "/v2/<name>/blobs/<digest>";
    expect(node.telemetry.read("meridian_http_requests_total", { method: "GET", route, code: "200" })).toBe(2);
    expect(node.telemetry.read("meridian_http_sent_bytes_total", { route })).toBe(2 * SMALL.length);
    expect(node.telemetry.read("meridian_blob_source_total", { source: "local" })).toBe(2);
  });
});

describe("pipelined reads", () => {
  test("are answered in order, whichever path each takes", async () => {
    await using node = await listen();
    const blob = await node.push("team/app", SMALL);
    const other = await node.push("team/app", Buffer.from("other"));
    await ask(node, "GET", blob);
    using connection = await RawConnection.open(node.port);
    const targets = Array.from({ length: 60 }, (_, index) => [blob, "/v2/", other, "/v2/a/tags/list"][index % 4] ?? "");

    await connection.write(targets.map((target) => requestHead("GET", target)).join(""));
    const bodies: string[] = [];
    for (const _ of targets) bodies.push((await connection.reply()).body.toString().slice(0, 5));

    expect(bodies).toEqual(targets.map((_, index) => ["small", "{}", "other", '{"err'][index % 4]));
  });

  test("by a client that stops reading are not all held in memory, and the client is disconnected", async () => {
    await using node = await listen({ idleMs: IDLE_MS });
    const bytes = Buffer.alloc(256 * KIB, "x");
    const blob = await node.push("team/app", bytes);
    // A blob of medium size is kept in memory from the second read on.
    for (let read = 0; read < 2; read += 1) await ask(node, "GET", blob);
    using connection = await RawConnection.open(node.port);

    await connection.write(requestHead("GET", blob).repeat(90));
    await expect.poll(() => node.telemetry.read("meridian_http_connections", { listener: "registry" })).toBe(0);

    const begun = node.telemetry.logs.filter(({ event }) => event === "request").length - 2;
    expect(begun).toBeLessThan(90);
  });

  test(
    "are abandoned as well when a client stops reading before the last of them and sends no more requests",
    needs("linux"),
    async () => {
      await using node = await listen({ idleMs: IDLE_MS });
      const blob = await node.push("team/app", Buffer.alloc(256 * KIB, "x"));
      for (let read = 0; read < 2; read += 1) await ask(node, "GET", blob);
      narrowListener(node.port, 32 * KIB);
      using connection = await RawConnection.open(node.port);
      const isGivenUp = (): boolean => node.telemetry.read("meridian_http_connections", { listener: "registry" }) === 0;
      const answered = (): readonly unknown[] =>
        node.telemetry.logs.filter(({ event }) => event === "request").map(({ fields }) => fields["status"]);

      // One at a time, so that none waits behind the one that the system does not take.
      for (let asked = 3; !isGivenUp(); asked += 1) {
        await connection.write(requestHead("GET", blob));
        await expect.poll(() => answered().length === asked || isGivenUp()).toBe(true);
        await eventually(async () => await Promise.resolve(isGivenUp()), 2 * IDLE_MS).catch(() => undefined);
      }

      expect(new Set(answered())).toEqual(new Set([200]));
      expect(node.telemetry.logs.map(({ event }) => event)).toContain("a client stopped reading");
    },
  );
});

test(
  "large pages are buffered for stalled clients up to a limit, beyond which the one that has waited longest is disconnected",
  needs("linux"),
  async () => {
    await using node = await listen({ heldBytesMax: 1_500_000, idleMs: 20_000 });
    const subject = { mediaType: OCI_IMAGE_MANIFEST, digest: digestOf(SMALL), size: SMALL.length };
    await pushImage(node, "x".repeat(1_000_000), { subject });
    const page = `/v2/team/app/referrers/${subject.digest}`;
    narrowListener(node.port, 32 * KIB);
    const sockets = new AnsweringSockets();
    using still = await RawConnection.open(node.port);
    await still.write(requestHead("GET", page));
    await eventually(async () => await Promise.resolve(sockets.isAnyHeldBack()));
    sockets[Symbol.dispose]();

    const served = await ask(node, "GET", page);

    expect(served.status).toBe(200);
    expect(node.telemetry.read("meridian_http_rejected_total", { reason: "memory" })).toBe(1);
    await expect(still.reply()).rejects.toThrow();
  },
);

test("only a few stalled clients are served a medium blob from memory", needs("linux"), async () => {
  let opened = 0;
  const fault = (operation: string): undefined => void (opened += operation === "open" ? 1 : 0);
  await using node = await listen({ disk: { fault } });
  const blob = await node.push("team/app", Buffer.alloc(1_000_000));
  for (let read = 0; read < 2; read += 1) await ask(node, "GET", blob);
  using stack = new DisposableStack();
  narrowListener(node.port, 32 * KIB);
  opened = 0;

  for (let count = 0; count < UNSENT_RESPONSES_MAX + 3; count += 1) {
    const still = stack.use(await RawConnection.open(node.port));
    await still.write(requestHead("GET", blob));
    // The head alone.
    await still.reply("HEAD");
  }

  expect(opened).toBe(3);
  expect(node.telemetry.read("meridian_blob_source_total", { source: "local" })).toBe(2 + UNSENT_RESPONSES_MAX + 3);
});

test("an answer that is still buffered when the node stops is sent to the end", async () => {
  await using node = await listen();
  const target = await node.push("team/app", Buffer.alloc(1_000_000));
  for (let time = 0; time < 3; time += 1) await ask(node, "GET", target);
  using answering = new AnsweringSockets();
  using reader = await RawConnection.open(node.port);

  let asked = 0;
  while (!answering.isAnyHeldBack()) {
    asked += 1;
    await reader.write(requestHead("GET", target));
    // Once this is answered, so is the request before: the node reads one connection after the other.
    await ask(node, "GET", "/v2/");
  }
  const stopping = node.http.stop();

  // `reply` throws when an answer is cut off.
  for (let answer = 0; answer < asked; answer += 1) expect((await reader.reply()).status).toBe(200);
  await stopping;
});

describe("over TLS", () => {
  test("clients that take small answers at once do not keep a medium blob from the fast path", async () => {
    await using node = await listen({ tls: SELF_SIGNED });
    const small = await node.push("team/app", SMALL);
    const medium = await node.push("team/app", Buffer.alloc(32 * KIB));
    const targets = [...Array.from({ length: 2 * UNSENT_RESPONSES_MAX }, () => small), medium];
    using stack = new DisposableStack();
    const readers = await Array.fromAsync(targets, async (target) => {
      const connection = stack.use(await RawConnection.open(node.port, CERTIFICATE));
      return async () => await Promise.all([connection.write(requestHead("GET", target)), connection.reply()]);
    });
    for (const read of readers.toReversed()) await read();

    await Promise.all(readers.map(async (read) => await read()));

    const lines = node.telemetry.logs.filter(({ event }) => event === "request").slice(targets.length);
    expect(lines.map(({ fields }) => fields["cached"])).toEqual(targets.map(() => true));
  });

  test("pipelined reads are answered in order, and before the refusal of what follows them", async () => {
    await using node = await listen({ tls: SELF_SIGNED });
    const blob = await node.push("team/app", SMALL);
    const targets = [blob, blob, "/v2/a/tags/list", blob];
    using connection = await RawConnection.open(node.port, CERTIFICATE);
    await connection.write(requestHead("GET", blob));
    await connection.reply();

    await connection.write(`${targets.map((target) => requestHead("GET", target)).join("")}no request\r\n\r\n`);

    const statuses = await Array.fromAsync({ length: 5 }, async () => (await connection.reply()).status);
    expect(statuses).toEqual([200, 200, 404, 200, 400]);
  });

  test.each([4, 900])("a client that half-closes right after its request gets all %i KiB", async (kib) => {
    const bytes = Buffer.alloc(kib * KIB, "cached");
    await using node = await listen({ tls: SELF_SIGNED });
    const blob = await node.push("team/app", bytes);
    using first = await RawConnection.open(node.port, CERTIFICATE);
    for (let read = 0; read < 2; read += 1) {
      await first.write(requestHead("GET", blob));
      await first.reply();
    }
    const clients = [1, 2].map(() => connectTls({ host: "127.0.0.1", port: node.port, ca: CERTIFICATE }));
    await Promise.all(
      clients.map(async (client) => {
        await once(client.setEncoding("latin1"), "session");
      }),
    );

    // Only the second response of an iteration waits for the batch.
    for (const client of clients) client.end(requestHead("GET", blob));

    for (const client of clients) expect((await client.toArray()).join("").endsWith(bytes.toString())).toBe(true);
    expect(wasCached(node)).toBe(true);
  });

  test("an answer that waits for its batch when the node stops is sent, and its connection closed", async () => {
    await using node = await listen({ tls: SELF_SIGNED });
    const blob = await node.push("team/app", SMALL);
    using first = await RawConnection.open(node.port, CERTIFICATE);
    await first.write(requestHead("GET", blob));
    await first.reply();
    using connection = await RawConnection.open(node.port, CERTIFICATE);
    await connection.write(requestHead("GET", blob));
    await connection.reply();
    await nextTurn();
    let requests = 0;
    using _ = new AnsweringSockets(() => {
      requests += 1;
      if (requests === 2) queueMicrotask(() => unawaited(node.http.stop()));
    });

    await Promise.all([first, connection].map(async (client) => await client.write(requestHead("GET", blob))));

    for (const client of [first, connection]) expect((await client.reply()).body).toEqual(SMALL);
    expect(wasCached(node)).toBe(true);
    await expect.poll(() => node.telemetry.read("meridian_http_connections", { listener: "registry" })).toBe(0);
  });

  test("a client that stops reading small answers is given up", needs("linux"), async () => {
    await using node = await listen({ tls: SELF_SIGNED, idleMs: IDLE_MS });
    const blob = await node.push("team/app", Buffer.alloc(16 * KIB));
    narrowListener(node.port, 32 * KIB);
    using connection = await RawConnection.open(node.port, CERTIFICATE);

    await connection.write(requestHead("GET", blob).repeat(90));
    await expect.poll(() => node.telemetry.read("meridian_http_connections", { listener: "registry" })).toBe(0);

    expect(node.telemetry.logs.map(({ event }) => event)).toContain("a client stopped reading");
  });
});
