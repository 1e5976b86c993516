import { expect, onTestFinished, test } from "vitest";
import { HttpUpstreams } from "../../../nodes/platform/upstreams/http-upstreams.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";

const bytes = Buffer.from("layer");

/** Returns the chunks from a hub whose first two responses have `marks`, and end without a byte. */
async function download(marks: object): Promise<readonly string[]> {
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
  expect(await download({ "meridian-queued": "true" })).toEqual(["", "", "", "", "layer"]);
});

test("a download that ends without a byte, and was not queued, fails", async () => {
  await expect(download({})).rejects.toMatchObject({ kind: "unreachable" });
});
