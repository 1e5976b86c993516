import { expect, test } from "vitest";
import { replyToError } from "../../../../nodes/http/response/reply-error.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";
import { type ListeningNode, listen } from "../listening-node.ts";

async function lineOf({ port, telemetry }: ListeningNode, path: string, method = "GET"): Promise<unknown> {
  const before = telemetry.logs.length;
  await (await fetch(`http://127.0.0.1:${port}${path}`, { method })).arrayBuffer();
  const line = (): unknown => telemetry.logs.slice(before).find(({ event }) => event === "request")?.fields;
  await expect.poll(line).toBeDefined();
  return line();
}

test("the request log gives the cause of a 5xx, also where the client is told none", async () => {
  await using node = await listen();
  node.node.writes.fence(new Error("the disk is on fire"));

  const lines = [await lineOf(node, "/v2/app/blobs/uploads/", "POST"), await lineOf(node, "/healthz/region", "HEAD")];

  const failed = { status: 503, cause: expect.stringContaining("the disk is on fire") };
  expect(lines).toMatchObject([failed, failed]);
  expect(await lineOf(node, "/v2/app/tags/list")).toMatchObject({ cause: undefined });
});

test("a cause has every inner error and the detail, but no credentials or query of a URL", () => {
  const inner = new Error("GET https://me:secret@bucket.test/blob?Signature=secret failed", { cause: "ECONNRESET" });
  const refusal = new RegistryError("UNAVAILABLE", { holders: ["us-1"] }, { message: "no holder", cause: inner });

  expect([replyToError(refusal).cause, replyToError(inner).cause]).toEqual([
    'no holder: GET https://bucket.test/blob failed: ECONNRESET {"holders":["us-1"]}',
    "GET https://bucket.test/blob failed: ECONNRESET",
  ]);
});
