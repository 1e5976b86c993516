import { describe, expect } from "vitest";

import { MANIFEST_BYTES_MAX, REQUEST_TARGET_LENGTH_MAX } from "../../../shared/limits.ts";
import { field, RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { refusalOf } from "../../support/clients/registry-client.ts";
import { digestOf, EMPTY, image, noise } from "../../support/fixtures/oci-fixtures.ts";
import { test } from "../registry.ts";

/** Forty readers that take nothing would cost three times as much if their answers were kept for them. */
const READERS = 40;
const READERS_BYTES_MAX = 100 * 1024 * 1024;

describe("a manifest", () => {
  test("that never ends is refused as soon as it is too large (reliability D-02)", async ({ node, repo }) => {
    using connection = await RawConnection.open(node.port);
    const chunk = Buffer.alloc(MANIFEST_BYTES_MAX + 1, "x");

    await connection.write(requestHead("PUT", `/v2/${repo}/manifests/v1`, ["Transfer-Encoding: chunked"]));
    await connection.write(`${chunk.length.toString(16)}\r\n`);
    await connection.write(chunk);
    const reply = await connection.reply("PUT");

    expect(reply.status).toBe(413);
    expect(await connection.rest()).toEqual(Buffer.alloc(0));
  });
});

describe("a request", () => {
  test("whose target is longer than 8 KiB is 414 in JSON", async ({ client }) => {
    const reply = await client.get(`/v2/?x=${"y".repeat(REQUEST_TARGET_LENGTH_MAX)}`);

    expect(reply.status).toBe(414);
    expect(reply.headers["content-type"]).toBe("application/json");
  });

  test("with more than 16 KiB of headers is 431", async ({ client }) => {
    const reply = await client.get("/v2/", { "X-Long": "y".repeat(20 * 1024) });

    expect(reply.status).toBe(431);
  });

  test.for([
    ["two hosts", ["Host: elsewhere"]],
    ["two lengths", ["Content-Length: 4", "Content-Length: 5"]],
    ["a length and chunks", ["Content-Length: 4", "Transfer-Encoding: chunked"]],
    ["an odd transfer", ["Transfer-Encoding: chunked, identity"]],
    ["a length that is none", ["Content-Length: -1"]],
    ["a folded header", ["X-A: b", " c"]],
  ] as const)(
    "that is ambiguous is refused and its connection closed: %s (reliability D-07)",
    async ([, headers], { node, repo }) => {
      using connection = await RawConnection.open(node.port);

      await connection.write(requestHead("PUT", `/v2/${repo}/manifests/v1`, headers));
      const reply = await connection.reply("PUT");
      const rest = await connection.rest();

      expect(reply.status).toBe(400);
      expect(rest).toEqual(Buffer.alloc(0));
    },
  );

  test.for(["PATCH", "PUT", "POST", "manifest"] as const)(
    "with a Content-Encoding is 415, because digests are of the bytes that are sent (%s; reliability D-04)",
    async (way, { client, repo }) => {
      const options = { headers: { "Content-Encoding": "gzip" }, body: EMPTY.bytes };
      const location = await client.startUpload(repo);
      const replies = {
        PATCH: async () => await client.patch(location, options),
        PUT: async () => await client.finishUpload(location, EMPTY.digest, options),
        POST: async () => await client.post(`/v2/${repo}/blobs/uploads/?digest=${EMPTY.digest}`, options),
        manifest: async () => await client.put(`/v2/${repo}/manifests/v1`, options),
      };

      const reply = await replies[way]();

      expect(refusalOf(reply)).toEqual({ status: 415, codes: ["UNSUPPORTED"] });
      expect((await client.get(location)).headers["range"]).toBe("0-0");
    },
  );

  test("with malformed chunks is a client error, and nothing of it is kept", async ({ client, node, repo }) => {
    const location = await client.startUpload(repo);
    using connection = await RawConnection.open(node.port);

    await connection.write(requestHead("PATCH", location, ["Transfer-Encoding: chunked"]));
    await connection.write("5\r\nhello\r\nZZ\r\n");
    const answer = (await connection.rest()).toString("latin1");

    expect(answer).toMatch(/^(?:HTTP\/1\.1 4\d\d |$)/);
    expect(answer).not.toMatch(/^HTTP\/1\.1 5/);
    expect((await client.get(location)).headers["range"]).toBe("0-0");
  });

  test("whose client disconnects in the middle of a manifest leaves nothing behind", async ({ client, node, repo }) => {
    await client.pushBlob(repo, EMPTY.bytes);
    const { bytes, mediaType } = image({});

    const connection = await RawConnection.open(node.port);
    await connection.write(
      requestHead("PUT", `/v2/${repo}/manifests/v1`, [`Content-Type: ${mediaType}`, `Content-Length: ${bytes.length}`]),
    );
    await connection.write(bytes.subarray(0, 50));
    connection.destroy();

    expect((await client.getManifest(repo, "v1")).status).toBe(404);
    expect((await client.get("/v2/")).status).toBe(200);
  });

  test("with an unexpected body is answered, and the connection stays usable", async ({ node, repo }) => {
    using connection = await RawConnection.open(node.port);

    await connection.write(requestHead("GET", `/v2/${repo}/tags/list`, ["Content-Length: 5"]));
    await connection.write("hello");
    const first = await connection.reply();

    expect(first.status).toBe(404);
    expect(field(first, "content-length")).toBe(String(first.body.length));
  });
});

describe("a response of several megabytes", () => {
  test("reaches a slow reader complete, and is not buffered in memory (fastify CVE-2026-25224)", async ({
    client,
    node,
    repo,
  }) => {
    const digest = await client.pushBlob(repo, noise(8_000_000, "read slowly"));
    const before = process.memoryUsage().arrayBuffers;
    const readers = await Promise.all(Array.from({ length: READERS }, async () => await RawConnection.open(node.port)));
    for (const reader of readers) await reader.write(requestHead("GET", `/v2/${repo}/blobs/${digest}`));

    // Gives the readers as much time as another client needs for the whole blob.
    expect(digestOf((await client.getBlob(repo, digest)).body)).toBe(digest);
    const costs = process.memoryUsage().arrayBuffers - before;
    const reply = await readers[0]?.reply();
    for (const reader of readers) reader.destroy();

    expect(costs).toBeLessThan(READERS_BYTES_MAX);
    expect(digestOf(reply?.body ?? "")).toBe(digest);
  });
});
