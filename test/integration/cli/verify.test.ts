/** `meridian verify` against real nodes that differ. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { DiagnosticsChannel } from "undici";
import { expect, onTestFinished, test } from "vitest";
import { openDataDirectory } from "../../../nodes/platform/data-directory/data-directory.ts";
import { bytesOf, registerRow } from "../../../nodes/storage/schema/keys.ts";
import { PROGRESS_TYPE } from "../../../shared/api/progress.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { type } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { SILENT } from "../../support/fixtures/metadata-fixture.ts";
import { index } from "../../support/fixtures/oci-fixtures.ts";
import { startTestCluster, type TestNode } from "../../support/test-node.ts";

const KEY = { kind: "tag", repo: parseRepositoryName("shop/api"), tag: parseTag("v1") } as const;
const WITHIN_MS = 20_000;

/** Removes the tag behind the node's back, as a disk that loses a row would. */
async function loseTag(node: TestNode): Promise<void> {
  await node.stop();
  const data = await openDataDirectory(node.dataFolder, SILENT);
  await data.kv.commit([{ kind: "delete", key: bytesOf(registerRow(KEY)) }]);
  await data.close();
  await node.restart();
}

test("verify names the node and the tag that differ, says who wrote what, and fails", async () => {
  await using cluster = await startTestCluster("verify");
  const { eu, us } = cluster;
  const { digest } = index([]);
  await eu.client.pushManifest(KEY.repo, KEY.tag, index([]));
  const verify = ["verify", "--server", `${eu.client.host}:${eu.client.port}`, "--timeout", "10s"];
  await eventually(async () => (await type(verify)).exitCode === 0, WITHIN_MS);

  await loseTag(us);

  await expect
    .poll(async () => await type(verify), { timeout: WITHIN_MS })
    .toEqual({
      exitCode: 1,
      out: expect.stringMatching(`\nus-1 +tag +shop/api:v1 +${digest.slice(0, 19)} by eu-1 +nothing\n$`),
      err: expect.stringContaining("us-1 and eu-1 differ, and replication lag does not explain it"),
    });
});

test("verify does not wait for a member that is down, and does not claim that a longer timeout would", async () => {
  await using cluster = await startTestCluster("verify");
  const { eu, us } = cluster;
  const verify = ["verify", "--server", `${eu.client.host}:${eu.client.port}`, "--timeout", "2m"];
  await eventually(async () => (await type(verify)).exitCode === 0, WITHIN_MS);

  await us.stop();
  const { exitCode, err } = await type(verify);

  expect(exitCode).toBe(6);
  expect(err).toContain("not compared: us-1 (unreachable)\n");
  expect(err).toContain("repeat the command when meridian status reaches every member");
});

test("verify --deep asks for progress events, without which a large layer would outlast its timeout", async () => {
  await using cluster = await startTestCluster("verify");
  const server = `${cluster.eu.client.host}:${cluster.eu.client.port}`;
  const types: unknown[] = [];
  const onResponse = (message: unknown): void => {
    const { request, response }: DiagnosticsChannel.RequestHeadersMessage = Object(message);
    const headers: readonly Buffer[] = Object(response.headers);
    if (request.path.endsWith("/verify/blobs")) types.push(headers.some((field) => field.includes(PROGRESS_TYPE)));
  };
  subscribe("undici:request:headers", onResponse);
  onTestFinished(() => void unsubscribe("undici:request:headers", onResponse));

  await eventually(async () => (await type(["verify", "--deep", "--server", server])).exitCode === 0, WITHIN_MS);

  expect(new Set(types)).toEqual(new Set([true]));
});
