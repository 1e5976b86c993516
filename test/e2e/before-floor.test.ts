/** A node, edges and a backup from before `forgetDeletesAfter` has forgotten a delete, as real processes. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type } from "../support/clients/cli-session.ts";
import { LAST_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { needs } from "../support/runner/requirements.ts";
import { type NodeConfig, newNode, PATIENCE_MS, writeConfig } from "./cluster-setup.ts";
import { CURRENT, newSite } from "./node-processes.ts";

const OPTIONS = { ...needs("history"), timeout: 600_000 };
const POLL = { timeout: PATIENCE_MS, interval: 500 };
const SETTINGS = { shutdownGrace: "200ms", gc: { grace: "1s", trash: "0s", interval: "1s" } };

type Answer = { readonly tags?: readonly { readonly tag: string }[]; readonly version?: string };

async function attempt({ listen }: NodeConfig, line: string, input = "") {
  const environment = { MERIDIAN_SERVER: `http://${listen.registry}` };
  return await type(line.replaceAll("HOST", listen.registry).split(" "), { environment, input });
}

/** `HOST` in the line stands for the node's address. */
async function meridian(node: NodeConfig, line: string, input = ""): Promise<string> {
  const result = await attempt(node, line, input);
  expect(result, line).toMatchObject({ exitCode: 0 });
  return result.out;
}

async function read({ listen }: NodeConfig, route: string): Promise<Answer> {
  const response = await fetch(`http://${listen.registry}/api/v1/repositories/app/${route}`);
  const answer: Answer = JSON.parse(await response.text());
  return answer;
}

/** Unlike a pull, the listing makes no node fetch anything. */
async function expectTags(node: NodeConfig, ...tags: readonly string[]): Promise<void> {
  await expect
    .poll(async () => (await read(node, "digests")).tags?.map(({ tag }) => tag).toSorted(), POLL)
    .toEqual(tags);
}

test("a node, an edge and a backup from before a floor revive nothing and lose no push", OPTIONS, async () => {
  const { root, start, stop } = await newSite();
  const [eu, us, edge] = [await newNode(root, "eu"), await newNode(root, "us"), await newNode(root, "shop")];
  const backups = join(root, "backups");
  const restore = async (words: string): Promise<void> => {
    await stop(eu);
    await rm(eu.data, { recursive: true });
    await meridian(eu, `restore ${words} --data ${eu.data}`);
    await start(eu);
  };
  const released = await unpackRelease(LAST_RELEASE.commit, join(root, "release"));
  await writeConfig(eu, { ...SETTINGS, join: [us.listen.peer] });
  await writeConfig(us, SETTINGS);
  await writeConfig(edge, { shutdownGrace: "200ms", follow: { url: `http://${eu.listen.registry}` } });
  await Promise.all([start(us), start(eu), start(edge, released)]);
  for (const tag of ["kept", "old"]) await meridian(eu, `push sample:${tag} HOST/app:${tag}`);
  for (const node of [us, edge]) await expectTags(node, "kept", "old");
  for (const directory of [backups, `${backups}-before`]) await meridian(eu, `backup ${directory} --all`);
  await stop(edge);

  // us takes a push that nobody else gets, and is evicted.
  await stop(eu);
  await meridian(us, "push sample:own HOST/app:own");
  await stop(us);
  await start(eu);
  await meridian(eu, "members evict us-1 --yes");
  await meridian(eu, "rm HOST/app:old --yes");
  expect(await read(eu, "tombstone?reference=old")).toEqual({ version: expect.any(String) });
  await meridian(eu, "policy apply - --yes", "forgetDeletesAfter: 2s");
  await expect.poll(async () => await read(eu, "tombstone?reference=old"), POLL).toEqual({});
  await meridian(eu, "push sample:later HOST/app:later");

  await start(us);
  await meridian(eu, "members admit us-1 --yes");
  for (const node of [eu, us]) await expectTags(node, "kept", "later", "own");
  await meridian(us, "verify");

  // The edge runs the last release, and has missed the delete that its hub has forgotten.
  await start(edge, released);
  await expectTags(edge, "kept", "later", "own");
  await stop(edge);

  const pruned = JSON.parse(await meridian(eu, `backup ${backups} --all --keep 1 --yes --format json`));
  expect(pruned).toMatchObject({ removed: [expect.any(String)], retained: [], forgotten: [] });
  await restore(`${backups}-before`);
  await expectTags(eu, "kept", "later", "own");
  await meridian(eu, "verify");

  await Promise.all([stop(eu), stop(us)]);

  // Without peers, a backup is the cluster as it was.
  await restore(`${backups} --total-loss`);
  await expectTags(eu, "kept", "later", "own");
  await stop(eu);
  await start(eu, CURRENT, { flags: ["--rescue"] });
  await expectTags(eu, "kept", "later", "own");
  await restore(`${backups}-before --total-loss`);
  await expectTags(eu, "kept", "old");
});
