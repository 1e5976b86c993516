import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { errors } from "undici";
import { expect, onTestFinished, test } from "vitest";
import { download } from "../../../nodes/platform/registry-client/download.ts";
import type { HttpResponse } from "../../../nodes/platform/registry-client/http/message.ts";
import { networkFailure } from "../../../nodes/platform/registry-client/http/network-failure.ts";
import { HttpUpstreams } from "../../../nodes/platform/upstreams/http-upstreams.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { asError } from "../../../shared/oci/errors.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";

const bytes = Buffer.from("layer");

/** Returns the chunks from a hub whose first two responses have `marks`, and end without a byte. */
async function readFromHub(marks: object): Promise<readonly string[]> {
  const headers = { "content-length": bytes.length };
  const silent = { bytes, headers: { ...headers, ...marks }, cutAfter: 0 };
  const responses = [silent, silent, { bytes, headers }];
  await using hub = await startScriptedServer(({ url }) => (url.pathname === "/v2/" ? {} : (responses.shift() ?? {})));
  const port = new HttpUpstreams({ environment: {} });
  onTestFinished(async () => await port.close());
  const source = { url: `http://${hub.host}`, remote: parseRepositoryName("app") };
  const read = { digest: digestOf(bytes), size: bytes.length, offset: 0 };
  const chunks = port.readBlob(source, read, new AbortController().signal);
  return await Array.fromAsync(chunks, (chunk) => Buffer.from(chunk).toString());
}

test("an edge asks again for a download that its hub has queued, and reports the wait by empty chunks", async () => {
  expect(await readFromHub({ "meridian-queued": "true" })).toEqual(["", "", "", "", "layer"]);
});

test("a download that ends without a byte, and was not queued, fails", async () => {
  await expect(readFromHub({})).rejects.toMatchObject({ kind: "unreachable" });
});

test("the idle timeout does not end a queued download", async () => {
  const url = new URL("http://hub.test");
  const timeout = networkFailure(
    new errors.BodyTimeoutError(),
    { method: "GET", url },
    { idleMs: 1, proxy: undefined },
  );
  const silence = { [Symbol.asyncIterator]: () => ({ next: async () => await Promise.reject(asError(timeout)) }) };
  const silences = [silence, silence];
  const get = async (): Promise<HttpResponse> => ({
    url,
    status: 200,
    header: (name) => (name === "meridian-queued" ? "true" : undefined),
    body: silences.shift() ?? Readable.from([bytes]),
    bytes: async () => bytes,
    discard: () => undefined,
  });

  const chunks = download({ size: bytes.length, get, failuresMax: 1 }, new AbortController().signal);

  expect(await buffer(chunks)).toEqual(bytes);
});

test("a download that resumes at a server without ranges reports the bytes that it skips by empty chunks", async () => {
  const get = async (): Promise<HttpResponse> => ({
    url: new URL("http://hub.test"),
    status: 200,
    header: (name) => (name === "content-length" ? String(bytes.length) : undefined),
    body: Readable.from([bytes.subarray(0, 2), bytes.subarray(2)]),
    bytes: async () => bytes,
    discard: () => undefined,
  });

  const chunks = download({ size: bytes.length, get, from: 3 }, new AbortController().signal);

  expect(await Array.fromAsync(chunks, (chunk) => Buffer.from(chunk).toString())).toEqual(["", "er"]);
});
