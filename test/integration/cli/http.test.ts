/** How the command line speaks HTTP, with servers that misbehave in every way that servers do. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { afterEach, describe, expect, test } from "vitest";
import { ManagementClient } from "../../../nodes/cli/remote/management-client.ts";
import { exitCodeOf, isUserError } from "../../../nodes/cli/terminal/cli-error.ts";
import { RegistryHttpClient } from "../../../nodes/platform/registry-client/client.ts";
import { type Body, resolveLink } from "../../../nodes/platform/registry-client/http/message.ts";
import { RegistryClient } from "../../../nodes/platform/registry-client/registry-client.ts";
import type { SupportedDescriptor } from "../../../shared/oci/descriptor.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { type } from "../../support/clients/cli-session.ts";
import { rejectionOf } from "../../support/thrown-by.ts";

const NEVER = new AbortController().signal;
const REPO = parseRepositoryName("shop/api");
const servers: Server[] = [];

afterEach(async () => {
  for (const server of servers.splice(0)) {
    server.closeAllConnections();
    server.close();
    await once(server, "close");
  }
});

async function serve(answer: (request: IncomingMessage, response: ServerResponse) => void): Promise<URL> {
  return await listening(createServer(answer));
}

async function listening(server: Server): Promise<URL> {
  servers.push(server);
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = addressOf(server.address());
  return new URL(`http://127.0.0.1:${port}/`);
}

function addressOf(address: string | AddressInfo | null): AddressInfo {
  if (address === null || typeof address === "string") throw new Error("a server on a port has one");
  return address;
}

function http(idleMs = 5_000, waits: string[] = []): RegistryHttpClient {
  return new RegistryHttpClient({ idleMs, onNotice: (line) => waits.push(line) });
}

async function failureOf(action: Promise<unknown>): Promise<{ readonly exitCode: number; readonly text: string }> {
  const failure = await rejectionOf(action);
  if (!isUserError(failure)) throw new Error("expected a failure that people understand", { cause: failure });
  return { exitCode: exitCodeOf(failure), text: `${failure.message} (${failure.hint})` };
}

function streamOf(...chunks: readonly string[]): Body & { readonly kind: "stream"; readonly opened: () => number } {
  let opened = 0;
  return {
    kind: "stream",
    length: chunks.join("").length,
    opened: () => opened,
    async *open() {
      opened += 1;
      for (const chunk of chunks) yield await Promise.resolve(Buffer.from(chunk));
    },
  };
}

describe("a server that is busy", () => {
  test("is asked again after its Retry-After, with the body from the start", async () => {
    const bodies: string[] = [];
    const waits: string[] = [];
    const url = await serve((request, response) => {
      request.setEncoding("utf8");
      let body = "";
      request.on("data", (chunk) => (body += String(chunk)));
      request.once("end", () => {
        bodies.push(body);
        if (bodies.length < 3) response.writeHead(bodies.length === 1 ? 429 : 503, { "retry-after": "0" }).end("later");
        else response.writeHead(201).end();
      });
    });
    const body = streamOf("one", "two");

    const answer = await http(5_000, waits).send({ method: "PUT", url, body }, NEVER);
    answer.discard();

    expect(answer.status).toBe(201);
    expect(bodies).toEqual(["onetwo", "onetwo", "onetwo"]);
    expect(body.opened()).toBe(3);
    expect(waits).toEqual([
      `${url.host} answered 429; trying again in 0ms`,
      `${url.host} answered 503; trying again in 0ms`,
    ]);
  });

  test("has its reason shown, if it is a node that gives one", async () => {
    const waits: string[] = [];
    const statuses = [503, 503, 201];
    const url = await serve((_, response) => {
      response.writeHead(statuses.shift() ?? 500, { "retry-after": "0", "meridian-node": "eu-1" });
      response.end(JSON.stringify({ errors: [{ code: "UNAVAILABLE", message: "write concern not met" }] }));
    });

    (await http(5_000, waits).send({ method: "PUT", url }, NEVER)).discard();

    expect(waits).toEqual([`${url.host} answered 503: write concern not met; trying again in 0ms`]);
  });

  test("is asked a limited number of times, and the last answer is reported", async () => {
    let asked = 0;
    const url = await serve((_, response) => {
      asked += 1;
      response.writeHead(503, { "retry-after": "0" }).end(
        JSON.stringify({
          errors: [
            { code: "UNAVAILABLE", message: "no holder", detail: { holders: [{ node: "eu-1", region: "eu" }] } },
          ],
        }),
      );
    });
    const client = new RegistryClient(url, http());

    const failure = await failureOf(client.manifest(REPO, { kind: "tag", tag: parseTag("v1") }, NEVER));

    expect(asked).toBe(5);
    expect(failure).toEqual({
      exitCode: 8,
      text: "no holder (UNAVAILABLE) (held by eu-1 in eu, which cannot be reached now; meridian lag shows the links)",
    });
  });

  test("because every holder has lost a layer leads to the advice to push again, not to a network error", async () => {
    const holders = [{ node: "us-1", region: "us", reachable: true }];
    const errors = [{ code: "UNAVAILABLE", message: "lost", detail: { holders } }];
    const url = await serve((_, response) =>
      response.writeHead(503, { "retry-after": "0" }).end(JSON.stringify({ errors })),
    );
    const client = new RegistryClient(url, http());

    expect(await failureOf(client.manifest(REPO, { kind: "tag", tag: parseTag("v1") }, NEVER))).toEqual({
      exitCode: 8,
      text: "lost (UNAVAILABLE) (us-1 in us can be reached: ask there, and push it again if that fails as well)",
    });
  });

  test("is asked only once to leave its cluster, because it has already tried for a minute when it refuses", async () => {
    let asked = 0;
    const url = await serve((_, response) => {
      asked += 1;
      const error = { code: "UNAVAILABLE", message: "no other node can be reached" };
      response.writeHead(503, { "retry-after": "0" }).end(JSON.stringify({ errors: [error] }));
    });
    const client = new ManagementClient(url, http());

    const failure = await failureOf(client.changeMember({ node: "eu-1", action: "leave" }, NEVER));

    expect(asked).toBe(1);
    expect(failure).toMatchObject({ exitCode: 8, text: expect.stringContaining("no other node can be reached") });
  });
});

describe("a server that stops responding", () => {
  test("before its answer times out", async () => {
    const url = await serve(() => undefined);

    expect(await failureOf(http(100).send({ method: "GET", url }, NEVER))).toMatchObject({ exitCode: 7 });
  });

  test("in the middle of a body times out as well, but slow progress does not", async () => {
    const url = await serve((request, response) => {
      response.writeHead(200, { "content-length": "15" });
      const isSilent = request.url === "/silent";
      let sent = 0;
      const timer = setInterval(() => {
        response.write("x");
        sent += 1;
        if (sent < (isSilent ? 2 : 15)) return;
        clearInterval(timer);
        if (!isSilent) response.end();
      }, 100);
    });
    const patient = http(1_000);

    const slow = await patient.send({ method: "GET", url }, NEVER);
    expect((await slow.bytes(20)).length).toBe(15);
    const silent = await patient.send({ method: "GET", url: new URL("/silent", url) }, NEVER);
    expect(await failureOf(silent.bytes(20))).toMatchObject({ exitCode: 7 });
  });
});

describe("a command for the cluster", () => {
  /** Serves the management API with these answers, by method and last part of the path. */
  async function answering(answers: Readonly<Record<string, object>>): Promise<string> {
    const url = await serve(({ method, url: path = "" }, response) => {
      response.writeHead(200, { "content-type": "application/json" });
      response.end(JSON.stringify(answers[`${method} ${path.split("/").at(-1)}`]));
    });
    return url.href;
  }

  const SELF = { node: "eu-1", address: "eu-1:7000", self: true, reachability: "reachable", forMs: 0 };
  const CLUSTER = { cluster: "test", node: "eu-1", region: "eu", converged: true };

  test("lets the queried node leave, even if the address that it advertises can't be reached from here", async () => {
    const server = await answering({
      "GET cluster": { ...CLUSTER, members: [{ ...SELF, registry: "http://127.0.0.1:1" }] },
      "POST members": { node: "eu-1", status: "left" },
    });

    expect(await type(["members", "leave", "eu-1", "--server", server])).toMatchObject({
      exitCode: 0,
      out: "eu-1 left\n",
    });
  });

  test.each(["json", "yaml"])("escapes what a terminal would obey, also in %s", async (format) => {
    const server = await answering({ "GET cluster": { ...CLUSTER, members: [{ ...SELF, version: "\u009b2J" }] } });

    const { out } = await type(["members", "--server", server, "--format", format]);

    expect(out).toContain(String.raw`"\u009b2J"`);
  });

  test("does not call a cluster verified of which a seed has never answered", async () => {
    const server = await answering({ "POST verify": { node: "eu-1", nodes: [], unheard: ["us-1:7000"] } });

    const { exitCode, err } = await type(["verify", "--server", server]);

    expect([exitCode, err]).toEqual([6, expect.stringContaining("no node has ever answered at us-1:7000")]);
  });

  test("waits for a silent node only a little longer than it was told to", { timeout: 20_000 }, async () => {
    const { host } = await serve(() => undefined);

    expect(await type(["wait", `${host}/app:v1`, "--timeout", "0s"])).toMatchObject({ exitCode: 7 });
  });
});

describe("a redirect", () => {
  test("or a challenge takes no credentials to another host (CVE-2020-15157, CVE-2026-59891, CVE-2026-33540)", async () => {
    const seen: unknown[] = [];
    const other = await serve(({ url, headers }, response) => {
      seen.push([url, headers.authorization]);
      response.end();
    });
    const url = await serve((request, response) => {
      const headers = { location: `${other.href}blob`, "www-authenticate": `Bearer realm="${other.href}token"` };
      response.writeHead(request.url === "/moved" ? 307 : 401, headers).end();
    });
    Object.assign(url, { username: "user", password: "secret" });

    for (const path of ["moved", "locked"]) {
      (await http().send({ method: "GET", url: new URL(path, url) }, NEVER)).discard();
    }

    expect(seen).toEqual([["/blob", undefined]]);
  });

  test("from HTTPS to HTTP is refused", () => {
    const answer = { url: new URL("https://registry.example/v2/") };

    expect(() => resolveLink(answer, "http://registry.example/v2/")).toThrow("without encryption");
    expect(resolveLink(answer, "//cdn.example/blob").href).toBe("https://cdn.example/blob");
  });

  test("of a read is followed, and one of a write is not unless it keeps the method", async () => {
    const url = await serve((request, response) => {
      if (request.url === "/there") response.end("here");
      else response.writeHead(302, { location: "/there" }).end();
    });

    const read = await http().send({ method: "GET", url }, NEVER);
    expect(Buffer.from(await read.bytes(10)).toString()).toBe("here");
    const write = await http().send({ method: "PUT", url, body: { kind: "bytes", bytes: Buffer.from("x") } }, NEVER);
    expect(write.status).toBe(302);
    write.discard();
  });

  test("that leads in a circle ends in an error", async () => {
    const url = await serve((_, response) => response.writeHead(302, { location: "/" }).end());

    expect((await failureOf(http().send({ method: "GET", url }, NEVER))).text).toContain("more than 5 redirects");
  });

  test.each(["http://[", "ftp://127.0.0.1/"])(
    "that leads to %j is reported as the server's mistake",
    async (location) => {
      const url = await serve((_, response) => response.writeHead(302, { location }).end());

      expect(await failureOf(http().send({ method: "GET", url }, NEVER))).toMatchObject({ exitCode: 1 });
    },
  );
});

describe("a connection", () => {
  test("that was kept alive and closed in the meantime is replaced without an error", async () => {
    const url = await serve((request, response) => {
      response.end("ok");
      // After the answer and without notice, as a server does when a connection has been idle for too long.
      response.once("finish", () => setImmediate(() => request.socket.resetAndDestroy()));
    });
    const kept = http();

    for (let count = 0; count < 20; count += 1) {
      const answer = await kept.send({ method: "GET", url }, NEVER);
      expect((await answer.bytes(10)).length).toBe(2);
    }
  });

  test("that breaks in the middle of a body ends in an error, never in a truncated body", async () => {
    const url = await serve((request, response) => {
      response.writeHead(200, { "content-length": "100" });
      response.write("half");
      setImmediate(() => request.socket.destroy());
    });
    const answer = await http().send({ method: "GET", url }, NEVER);

    expect(await failureOf(answer.bytes(1000))).toMatchObject({ exitCode: 8 });
  });

  test("on which the answer comes before the whole body was sent returns that answer", async () => {
    const url = await serve((request, response) => {
      response.writeHead(413, { connection: "close" }).end("too large");
      request.resume();
    });
    const endless: Body = {
      kind: "stream",
      length: 1e9,
      async *open() {
        while (true) yield await Promise.resolve(Buffer.alloc(64 * 1024));
      },
    };

    const answer = await http().send({ method: "PUT", url, body: endless }, NEVER);

    expect(answer.status).toBe(413);
    expect((await answer.bytes(100)).length).toBe(9);
  });

  test("is closed when the source of the body fails, and the error of the source is reported", async () => {
    const url = await serve((request) => request.resume());
    const body: Body = {
      kind: "stream",
      length: 10,
      async *open() {
        yield await Promise.resolve(Buffer.from("x"));
        throw new RangeError("the disk is gone");
      },
    };

    await expect(http().send({ method: "PUT", url, body }, NEVER)).rejects.toThrow("the disk is gone");
  });

  test("is not opened before the body is ready, however long its source takes", async () => {
    const server = createServer({ headersTimeout: 50, connectionsCheckingInterval: 10 }, (request, response) => {
      request.resume().once("end", () => response.writeHead(201).end());
    });
    const url = await listening(server);
    const body: Body = {
      kind: "stream",
      length: 1,
      async *open() {
        // Waits until the server has closed a connection that sends nothing.
        const silent = connect(Number(url.port), url.hostname).resume();
        await once(silent, "close");
        server.headersTimeout = 60_000;
        yield Buffer.from("x");
      },
    };

    const answer = await http().send({ method: "PUT", url, body }, NEVER);

    expect(answer.status).toBe(201);
  });

  test("to a server that does not speak HTTP ends in an error that says so", async () => {
    const server = (await import("node:net")).createServer((socket) => socket.end("SSH-2.0-OpenSSH\r\n"));
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    const { port } = addressOf(server.address());

    const failure = await failureOf(http().send({ method: "GET", url: new URL(`http://127.0.0.1:${port}`) }, NEVER));
    server.close();

    expect(failure).toMatchObject({ exitCode: 8, text: expect.stringContaining("does not speak HTTP") });
  });
});

describe("an answer", () => {
  test("that exceeds its size limit is refused", async () => {
    const url = await serve((_, response) => response.end("x".repeat(1000)));
    const answer = await http().send({ method: "GET", url }, NEVER);

    expect((await failureOf(answer.bytes(100))).text).toContain("the response is larger than 100 bytes");
  });

  test.each([
    [401, 4],
    [403, 4],
    [404, 3],
    [405, 4],
    [409, 5],
    [412, 5],
    [500, 1],
    [504, 7],
  ])("with status %s leads to exit code %s", async (status, exitCode) => {
    const url = await serve((_, response) => response.writeHead(status, { "retry-after": "0" }).end("<html>"));
    const client = new RegistryClient(url, http());

    expect(await failureOf(client.manifest(REPO, { kind: "tag", tag: parseTag("v1") }, NEVER))).toMatchObject({
      exitCode,
      text: expect.not.stringContaining("somebody else"),
    });
  });
});

function descriptorOf(bytes: Uint8Array): SupportedDescriptor {
  return {
    mediaType: "application/octet-stream",
    digest: digestOf(bytes),
    size: bytes.length,
    urls: [],
    artifactType: undefined,
    annotations: undefined,
    platform: undefined,
  };
}

describe("a registry", () => {
  test("that serves bytes with the wrong digest is detected (distribution CVE-2026-85747)", async () => {
    const url = await serve((_, response) =>
      response.writeHead(200, { "docker-content-digest": digestOf(Buffer.from("a")) }).end("b"),
    );
    const client = new RegistryClient(url, http());
    const byTag = { kind: "tag", tag: parseTag("v1") } as const;
    const byDigest = { kind: "digest", digest: digestOf(Buffer.from("c")) } as const;

    expect((await failureOf(client.manifest(REPO, byTag, NEVER))).text).toContain(
      "the manifest's bytes are not sha256:",
    );
    expect((await failureOf(client.manifest(REPO, byDigest, NEVER))).text).toContain(
      "the manifest's bytes are not sha256:",
    );
  });

  test("that knows a tag but cannot reach its manifest is not reported as one without the tag", async () => {
    const url = await serve((_, response) => {
      response.writeHead(404, { warning: '299 - "known here, but no node that has it can be reached now"' }).end();
    });
    const client = new RegistryClient(url, http());

    const failure = await failureOf(client.resolve(REPO, { kind: "tag", tag: parseTag("v1") }, NEVER));

    expect(failure).toEqual({
      exitCode: 8,
      text: `${url.host} knows it, but cannot reach a node that has it (try again when the node is ready; meridian status shows it)`,
    });
  });

  test("that lists its tags in pages is asked for every page", async () => {
    const url = await serve((request, response) => {
      const isSecond = request.url?.includes("last=b") ?? false;
      if (!isSecond) response.setHeader("link", '</v2/shop/api/tags/list?n=1000&last=b>; rel="next"');
      response.end(JSON.stringify({ name: "shop/api", tags: isSecond ? ["c"] : ["a", "b"] }));
    });

    expect(await Array.fromAsync(new RegistryClient(url, http()).tags(REPO, NEVER))).toEqual(["a", "b", "c"]);
  });

  test("that answers everything with an HTML page is reported as no registry", async () => {
    const url = await serve((_, response) => response.setHeader("content-type", "text/html").end("<html>"));
    const client = new RegistryClient(url, http());
    const manifest = client.manifest(REPO, { kind: "tag", tag: parseTag("v1") }, NEVER);

    for (const asked of [manifest, Array.fromAsync(client.tags(REPO, NEVER))]) {
      expect((await failureOf(asked)).text).toContain("this is not an OCI registry");
    }
  });

  test("that interrupts an upload gets the blob again, from the start", async () => {
    const bytes = Buffer.alloc(300_000, "x");
    const digest = digestOf(bytes);
    const received: number[] = [];
    const url = await serve((request, response) => {
      if (request.method === "HEAD") response.writeHead(404).end();
      else if (request.method === "POST") response.writeHead(202, { location: "/upload?state=1" }).end();
      else if (received.length === 0) {
        received.push(0);
        request.socket.destroy();
      } else {
        let length = 0;
        request.on("data", (chunk: Uint8Array) => (length += chunk.length));
        request.once("end", () => {
          received.push(length);
          response.writeHead(request.url === `/upload?state=1&digest=${encodeURIComponent(digest)}` ? 201 : 400).end();
        });
      }
    });
    const offer = {
      descriptor: descriptorOf(bytes),
      async *open() {
        yield await Promise.resolve(bytes);
      },
    };

    expect(await new RegistryClient(url, http()).putBlob(REPO, offer, undefined, NEVER)).toBe("sent");
    expect(received).toEqual([0, bytes.length]);
  });

  test("that cannot serve a blob at the moment is asked five times by a copy, which then reports its reason", async () => {
    let asked = 0;
    const source = await serve((_, response) => {
      asked += 1;
      const holders = [{ node: "ap-1", region: "ap", reachable: false }];
      const errors = [{ code: "UNAVAILABLE", message: "not here", detail: { holders } }];
      response.writeHead(503, { "retry-after": "0" }).end(JSON.stringify({ errors }));
    });
    const target = await serve((request, response) => {
      if (request.method === "HEAD") response.writeHead(404).end();
      else response.writeHead(202, { location: "/upload" }).end();
    });
    const descriptor = descriptorOf(Buffer.from("x"));
    const reader = new RegistryClient(source, http());
    const offer = { descriptor, open: () => reader.blob(REPO, descriptor, NEVER) };

    const failure = await failureOf(new RegistryClient(target, http()).putBlob(REPO, offer, undefined, NEVER));

    expect(failure).toMatchObject({ exitCode: 8, text: expect.stringContaining("held by ap-1 in ap") });
    expect(asked).toBe(5);
  });
});
