/** Blobs too large for the node to keep in memory. Where possible, the operating system sends them by itself. */
import { describe, expect } from "vitest";
import { RawConnection, requestHead } from "../support/clients/raw-http.ts";
import { digestOf, noise } from "../support/fixtures/oci-fixtures.ts";
import { test } from "./registry.ts";

const MIB = 1024 * 1024;
const LAYER = noise(16 * MIB, "a layer");
const CLIENTS = 8;

describe("a layer", () => {
  test("is sent in order among pipelined requests", async ({ node: { client }, repo }) => {
    const path = `/v2/${repo}/blobs/${await client.pushBlob(repo, LAYER)}`;
    using connection = await RawConnection.open(client.port);

    await connection.write(
      [
        requestHead("GET", path),
        requestHead("GET", "/v2/"),
        requestHead("GET", path, [`Range: bytes=1000-${5 * MIB}`]),
        requestHead("HEAD", path),
        `GET ${path} HTTP/1.0\r\n\r\n`,
      ].join(""),
    );
    const whole = await connection.reply();
    const small = await connection.reply();
    const part = await connection.reply();
    const head = await connection.reply("HEAD");
    const last = await connection.reply();

    expect([whole, small, part, head, last].map(({ status }) => status)).toEqual([200, 200, 206, 200, 200]);
    expect([whole, part, last].map(({ body }) => digestOf(body))).toEqual(
      [LAYER, LAYER.subarray(1000, 5 * MIB + 1), LAYER].map((bytes) => digestOf(bytes)),
    );
    expect(await connection.isAtEnd()).toBe(true);
  });

  test("reaches every client complete while others disconnect in the middle", async ({ client, repo }) => {
    const layers = await Promise.all(
      Array.from({ length: CLIENTS }, async (_, index) => {
        const bytes = noise(2 * MIB + index, `layer ${index}`);
        return { digest: await client.pushBlob(repo, bytes), bytes };
      }),
    );

    const received = await Promise.all(
      layers.map(async ({ digest, bytes }, index) => {
        const request = requestHead("GET", `/v2/${repo}/blobs/${digest}`);
        for (let round = 0; round < 3; round += 1) {
          using leaving = await RawConnection.open(client.port);
          await leaving.write(request);
          await leaving.bodyStart((index * 50_000 * (round + 1)) % bytes.length);
        }
        using staying = await RawConnection.open(client.port);
        await staying.write(request);
        return digestOf((await staying.reply()).body);
      }),
    );

    expect(received).toEqual(layers.map(({ digest }) => digest));
  });

  test("is sent to the end when the node stops in the meantime", async ({ node, repo }) => {
    const { client } = node;
    const path = `/v2/${repo}/blobs/${await client.pushBlob(repo, LAYER)}`;
    using connection = await RawConnection.open(client.port);
    await connection.write(requestHead("GET", path));
    const first = await connection.bodyStart(MIB);

    const stopping = node.stop();

    expect(digestOf(Buffer.concat([first, await connection.rest()]))).toBe(digestOf(LAYER));
    await stopping;
    await node.restart();
  });
});
