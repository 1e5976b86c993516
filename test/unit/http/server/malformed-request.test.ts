import { describe, expect, test } from "vitest";
import { RawConnection, requestHead } from "../../../support/clients/raw-http.ts";
import { digestOf } from "../../../support/fixtures/oci-fixtures.ts";
import { listen } from "../listening-node.ts";

const UNFINISHED = "HEAD /v2/ HTTP/1.1\r\nHost: a\r\n";

/** The status of the next response, and all bytes after its headers. */
async function lastResponse(connection: RawConnection): Promise<readonly [number, string]> {
  return [(await connection.reply("HEAD")).status, (await connection.rest()).toString()];
}

describe("a HEAD is refused without a body", () => {
  test.for([
    { fault: "a malformed header", first: UNFINISHED, second: "a b: c\r\n\r\n", status: 400 },
    { fault: "too large a header", first: UNFINISHED, second: `a: ${"b".repeat(50_000)}`, status: 431 },
    { fault: "most of its method", first: "H", second: "EAD /v2/ HTTP/1.1\r\na b: c\r\n\r\n", status: 400 },
  ])("when $fault comes in a later packet", async ({ first, second, status }) => {
    await using node = await listen();
    using connection = await RawConnection.open(node.port);
    // The response to the GET shows that the node has read the first packet.
    await connection.write(requestHead("GET", "/v2/") + first);
    await connection.reply();
    await connection.write(second);

    expect(await lastResponse(connection)).toEqual([status, ""]);
  });

  test("when it follows the body of another request", async () => {
    await using node = await listen();
    using connection = await RawConnection.open(node.port);
    const upload = requestHead("POST", `/v2/app/blobs/uploads/?digest=${digestOf("GET /")}`, ["Content-Length: 5"]);
    await connection.write(`${upload}GET /${UNFINISHED}a b: c\r\n\r\n`);
    await connection.reply();

    expect(await lastResponse(connection)).toEqual([400, ""]);
  });

  test("when its own body is malformed", async () => {
    await using node = await listen();
    using connection = await RawConnection.open(node.port);
    await connection.write(`${UNFINISHED}Transfer-Encoding: chunked\r\n\r\n1\r\na\r\nzz\r\n`);

    expect(await lastResponse(connection)).toEqual([400, ""]);
  });

  test("when its headers are cut off", async () => {
    await using node = await listen();
    using connection = await RawConnection.open(node.port);
    await connection.write(UNFINISHED);
    connection.end();

    expect(await lastResponse(connection)).toEqual([400, ""]);
  });

  test("when its headers time out", async () => {
    await using node = await listen({ headersTimeoutMs: 200 });
    using connection = await RawConnection.open(node.port);
    await connection.write(UNFINISHED);

    expect(await lastResponse(connection)).toEqual([408, ""]);
  });
});

test.for([
  { what: "an unknown method", bytes: "hello\r\n\r\n" },
  {
    what: "a PUT with a malformed body",
    bytes: `${requestHead("PUT", "/v2/app/manifests/v1", ["Transfer-Encoding: chunked"])}zz\r\n`,
  },
])("$what is refused with an error document", async ({ bytes }) => {
  await using node = await listen();
  using connection = await RawConnection.open(node.port);
  await connection.write(bytes);

  expect(await lastResponse(connection)).toEqual([400, expect.stringContaining('"code":"UNSUPPORTED"')]);
});
