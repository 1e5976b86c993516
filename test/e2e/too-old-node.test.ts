/** What an operator sees who upgrades a cluster of 0.7.0 node by node, with real processes. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type } from "../support/clients/cli-session.ts";
import { PROJECT, run } from "../support/deploy/programs.ts";
import { TOO_OLD_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { eventually } from "../support/eventually.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { configFileOf, type NodeConfig, newNode, PATIENCE_MS, writeConfig } from "./cluster-setup.ts";

const CURRENT = join(PROJECT, "nodes/cli/meridian");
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
  const { path: root, remove } = await temporaryFolder();
  const [eu, us] = [await newNode(root, "eu"), await newNode(root, "us")];
  const processes = new Map<NodeConfig, ChildProcess>();
  const logs = new Map<NodeConfig, string>();
  const stop = async (node: NodeConfig): Promise<void> => {
    const child = processes.get(node);
    if (child?.kill() === true) await once(child, "exit");
  };
  const restart = async (node: NodeConfig, program: string): Promise<void> => {
    await stop(node);
    const child = spawn(program, ["serve", "--config", configFileOf(node), "--stop-with-input"], {
      stdio: ["pipe", "ignore", "pipe"],
    });
    child.stderr.on("data", (chunk: Buffer) => logs.set(node, `${logs.get(node) ?? ""}${chunk.toString()}`));
    processes.set(node, child);
    const isReady = async () => (await fetch(`http://${node.listen.ops}/readyz`).catch(() => undefined))?.ok === true;
    await eventually(isReady, PATIENCE_MS);
  };
  const push = async (node: NodeConfig, tag: string): Promise<void> =>
    expect(await meridian(node, `push sample:${tag} HOST/app:${tag}`)).toMatchObject({ exitCode: 0 });
  onTestFinished(async () => {
    await Promise.all([eu, us].map(stop));
    await remove();
  });
  const old = await unpackRelease(TOO_OLD_RELEASE.commit, join(root, "release"));
  await writeConfig(eu, { shutdownGrace: "200ms" });
  await writeConfig(us, { shutdownGrace: "200ms", join: [eu.listen.peer] });
  await Promise.all([restart(eu, old), restart(us, old)]);
  await push(eu, "before");
  await expect.poll(async () => await tagsAt(us), POLL).toEqual(["before"]);

  await restart(eu, CURRENT);

  await expect
    .poll(async () => (await meridian(eu, "status")).out, POLL)
    .toContain("us-1 is too old: it speaks peer protocol 8, and the cluster needs 9");
  await expect.poll(() => logs.get(us), POLL).toContain("no protocol version in common: eu-1 speaks 9 to ");
  await push(eu, "new");
  await push(us, "old");
  expect([await tagsAt(eu), await tagsAt(us)]).toEqual([
    ["before", "new"],
    ["before", "old"],
  ]);

  await restart(us, CURRENT);

  for (const node of [eu, us]) {
    await expect.poll(async () => await tagsAt(node), POLL).toEqual(["before", "new", "old"]);
  }
  await expect.poll(async () => await meridian(eu, "verify"), POLL).toMatchObject({ exitCode: 0 });
  await stop(us);
  await expect(run(old, ["serve", "--config", configFileOf(us)])).rejects.toThrow("has the format 5");
});
