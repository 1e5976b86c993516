import { describe, expect } from "vitest";
import { anyPorts } from "../../cluster-sim/lab/free-ports.ts";
import { field, RawConnection, requestHead } from "../support/clients/raw-http.ts";
import { locationOf } from "../support/clients/registry-client.ts";
import { EMPTY, image, noise } from "../support/fixtures/oci-fixtures.ts";
import { TestNode } from "../support/test-node.ts";
import { test } from "./registry.ts";

test("podman gets each of 1,024 ranges, although their header exceeds 16 KiB", async ({ client, repo }) => {
  const bytes = noise(200_000, "chunked");
  const starts = Array.from({ length: 1_024 }, (_, at) => at * 150);
  // As long as the offsets in a layer of 100 GB.
  const ranges = starts.map((start) => [start, start + 9].map((at) => String(at).padStart(12, "0")).join("-"));

  const reply = await client.getBlob(repo, await client.pushBlob(repo, bytes), { Range: `bytes=${ranges.join(",")}` });

  expect(reply.status).toBe(206);
  const parts = reply.body.toString("latin1").matchAll(/Content-Range: bytes (\d+)-\d+\/200000\r\n\r\n(.{10})\r\n--/gs);
  expect(Array.from(parts, ([, start, part]) => [Number(start), part])).toEqual(
    starts.map((start) => [start, bytes.toString("latin1", start, start + 10)]),
  );
});

describe("ollama, and no other client,", () => {
  const headers = { "User-Agent": "ollama/0.24.0 (amd64 linux) Go/go1.26", Host: "models.example:5000" };

  test("gets upload locations with the host that it asked", async ({ client, repo }) => {
    const url = new URL(locationOf(await client.post(`/v2/${repo}/blobs/uploads/`, { headers })));

    expect(url.origin).toBe("http://models.example:5000");
    expect(locationOf(await client.patch(url.pathname, { headers, body: "weights" }))).toBe(url.href);
    expect(locationOf(await client.patch(url.pathname, { body: "more" }))).toBe(url.pathname);
  });

  test("gets a location with a blob, even a cached one", async ({ client, repo }) => {
    const digest = await client.pushBlob(repo, "weights");
    expect((await client.getBlob(repo, digest)).headers["location"]).toBeUndefined();

    expect(await client.getBlob(repo, digest, headers)).toMatchObject({
      status: 200,
      headers: { location: `http://models.example:5000/v2/${repo}/blobs/${digest}` },
      body: Buffer.from("weights"),
    });
  });
});

test.for(["PATCH", "PUT"])("deleting an upload ends a stalled %s on it", async (method, { client, repo }) => {
  const location = await client.startUpload(repo);
  using stalled = await RawConnection.open(client.port);
  await stalled.write(
    requestHead(method, `${location}?digest=${EMPTY.digest}`, ["Content-Length: 1000", "Expect: 100-continue"]),
  );
  expect((await stalled.reply()).status).toBe(100);
  await stalled.write("only the beginning");

  expect((await client.delete(location)).status).toBe(204);

  const ended = await stalled.reply();
  expect([ended.status, field(ended, "connection")]).toEqual([404, "close"]);
  expect((await client.get(location)).status).toBe(404);
});

test.for([
  { method: "HEAD", header: "a b: c", before: [] },
  { method: "HEAD", header: "Content-Length: x", before: ["GET"] },
  { method: "HEAD", header: "Transfer-Encoding: gzip", before: [] },
  { method: "GET", header: "a b: c", before: ["HEAD"] },
])(
  "a malformed request gets a body unless it is a HEAD: $method with $header",
  async ({ method, header, before }, { node }) => {
    using connection = await RawConnection.open(node.port);
    await connection.write(
      before.map((one) => requestHead(one, "/v2/")).join("") + requestHead(method, "/v2/", [header]),
    );
    for (const one of before) await connection.reply(one);

    expect((await connection.reply("HEAD")).status).toBe(400);
    expect((await connection.rest()).length > 0).toBe(method === "GET");
  },
);

test.for([
  ...["a b", "a/b", "user@a", "a:port", "a:1:2", "[::1", 'a"b'].map((host) => ({ host, status: 400 })),
  ...["", "my_registry", "Registry.example.:443", "[::1]:5000"].map((host) => ({ host, status: 200 })),
])("the Host $host is answered with $status", async ({ host, status }, { node }) => {
  using connection = await RawConnection.open(node.port);
  await connection.write(`GET /v2/ HTTP/1.1\r\nHost: ${host}\r\n\r\n`);

  expect((await connection.reply()).status).toBe(status);
});

test("lists say how stale they may be, and warn when a member has not been heard", async ({ alone: client, repo }) => {
  const {
    registries: [registry = 0],
    peers: [peer = 0, silent = 0],
  } = await anyPorts(2);
  await using isolated = await TestNode.start({
    cluster: "isolated",
    region: "eu",
    ports: { registry, peer },
    join: [`127.0.0.1:${silent}`],
    forceSolo: true,
  });
  for (const one of [client, isolated.client]) await one.pushManifest(repo, "v1", image({}), [EMPTY]);

  for (const path of [`/v2/${repo}/tags/list`, `/v2/${repo}/referrers/${EMPTY.digest}`, "/v2/unknown/tags/list"]) {
    const { headers } = await client.get(path);
    expect([headers["meridian-staleness-ms"], headers["warning"]]).toEqual(["0", undefined]);
    expect((await isolated.client.get(path)).headers["warning"]).toMatch(/^299 - "this may be stale/);
  }
});
