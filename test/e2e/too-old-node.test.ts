/** What an operator sees who upgrades a cluster of 0.7.0 node by node, with real processes. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { type } from "../support/clients/cli-session.ts";
import { TOO_OLD_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { needs } from "../support/runner/requirements.ts";
import { type NodeConfig, newNode, PATIENCE_MS, writeConfig } from "./cluster-setup.ts";
import { CURRENT, newSite } from "./node-processes.ts";

const OPTIONS = { ...needs("history"), timeout: 600_000 };
const POLL = { timeout: PATIENCE_MS, interval: 500 };

/** `HOST` in the line stands for the node's address. */
async function meridian({ listen }: NodeConfig, line: string) {
  const environment = { MERIDIAN_SERVER: `http://${listen.registry}` };
  return await type(line.replace("HOST", listen.registry).split(" "), { environment });
}

async function tagsAt({ listen }: NodeConfig): Promise<unknown> {
  const { tags }: { tags?: unknown } = JSON.parse(
    await (await fetch(`http://${listen.registry}/v2/app/tags/list`)).text(),
  );
  return tags;
}

test("a node of 0.7.0 is refused with the reason, and loses nothing once it is upgraded", OPTIONS, async () => {
  const { root, start, stop, logOf } = await newSite({ health: "readyz" });
  const [eu, us] = [await newNode(root, "eu"), await newNode(root, "us")];
  const upgrade = async (node: NodeConfig): Promise<void> => {
    await stop(node);
    await start(node, CURRENT);
  };
  const push = async (node: NodeConfig, tag: string): Promise<void> =>
    expect(await meridian(node, `push sample:${tag} HOST/app:${tag}`)).toMatchObject({ exitCode: 0 });
  const old = await unpackRelease(TOO_OLD_RELEASE.commit, join(root, "release"));
  await writeConfig(eu, { shutdownGrace: "200ms" });
  await writeConfig(us, { shutdownGrace: "200ms", join: [eu.listen.peer] });
  await Promise.all([start(eu, old), start(us, old)]);
  await push(eu, "before");
  await expect.poll(async () => await tagsAt(us), POLL).toEqual(["before"]);

  await upgrade(eu);

  await expect
    .poll(async () => (await meridian(eu, "status")).out, POLL)
    .toContain("us-1 is too old: it speaks peer protocol 8, and the cluster needs 9");
  await expect.poll(() => logOf(us), POLL).toContain("no protocol version in common: eu-1 speaks 9 to ");
  await push(eu, "new");
  await push(us, "old");
  expect([await tagsAt(eu), await tagsAt(us)]).toEqual([
    ["before", "new"],
    ["before", "old"],
  ]);

  await upgrade(us);

  for (const node of [eu, us]) {
    await expect.poll(async () => await tagsAt(node), POLL).toEqual(["before", "new", "old"]);
  }
  await expect.poll(async () => await meridian(eu, "verify"), POLL).toMatchObject({ exitCode: 0 });
});
