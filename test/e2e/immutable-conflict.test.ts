/** Follows the alert's advice for a conflict of an immutable tag, in a cluster with accounts and a member of the last release. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type } from "../support/clients/cli-session.ts";
import { LAST_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { eventually } from "../support/eventually.ts";
import { needs } from "../support/runner/requirements.ts";
import { type NodeConfig, newNode, PATIENCE_MS, withInitAndJoin } from "./cluster-setup.ts";
import { CURRENT, newSite } from "./node-processes.ts";

const OPTIONS = { ...needs("history"), timeout: 600_000 };

test("only an administrator chooses the digest that lost, once, and an older member follows", OPTIONS, async () => {
  const { root, start, stop } = await newSite({ health: "healthz/region" });
  const [eu, us] = [await newNode(root, "eu"), await newNode(root, "us")];

  /** `HOST` in the line stands for the node's address. */
  async function meridian(who: string, { listen }: NodeConfig, line: string, input = "") {
    const server = { MERIDIAN_SERVER: `https://${listen.registry}`, MERIDIAN_CA_FILE: setup.caFile };
    const environment = { ...server, DOCKER_CONFIG: join(root, who) };
    return await type(line.replaceAll("HOST", listen.registry).split(" "), { environment, input });
  }

  async function admin(node: NodeConfig, line: string, input = ""): Promise<string> {
    const result = await meridian("admin", node, line, input);
    expect(result, line).toMatchObject({ exitCode: 0 });
    return result.out.trim();
  }

  async function push(node: NodeConfig, sample: string, tag: string): Promise<string> {
    return (await admin(node, `push sample:${sample} HOST/prod/api:${tag}`)).split("@")[1] ?? "";
  }

  const released = await unpackRelease(LAST_RELEASE.commit, join(root, "release"));
  const setup = withInitAndJoin({ root, released, members: [eu, us], start });
  await setup.startMembers();
  const password = await readFile(setup.passwordFile, "utf8");
  for (const node of [eu, us]) await admin(node, "login -u admin --password-stdin", password);
  await admin(
    eu,
    "policy apply - --yes",
    "replication: [{ match: prod/**, writeConcern: { regions: 1 } }]\nimmutable: [{ match: prod/** }]",
  );
  const { token }: { token: string } = JSON.parse(await admin(eu, "robot add ci --format json"));
  await admin(eu, "access grant ci pull,push,delete prod/**");
  await meridian("ci", eu, "login -u ci --password-stdin", token);
  const third = await push(eu, "third", "v0");

  await stop(eu);
  const loser = await push(us, "first", "v1");
  await stop(us);
  await start(eu, CURRENT);
  const winner = await push(eu, "second", "v1");
  await start(us, released);
  for (const node of [eu, us]) await eventually(async () => (await admin(node, "conflicts")) !== "", PATIENCE_MS);
  expect((await meridian("admin", eu, "status")).out).toContain("meridian rollback IMAGE:TAG --to DIGEST");

  const choose = async (who: string, digest: string) =>
    await meridian(who, eu, `rollback HOST/prod/api:v1 --to ${digest.slice(0, 19)}`);
  const refusal = (words: string) => ({ exitCode: 4, err: expect.stringContaining(words) });
  expect(await choose("ci", loser)).toMatchObject(refusal("only an administrator's rollback"));
  expect(await meridian("admin", eu, `rollback HOST/prod/api:v1 --to ${third}`)).toMatchObject(refusal("immutable"));
  expect(await meridian("admin", eu, `tag HOST/prod/api@${loser} v1`)).toMatchObject(refusal(`--to ${loser}`));
  expect(await choose("admin", loser)).toMatchObject({ exitCode: 0 });
  expect(await choose("admin", winner)).toMatchObject(refusal("immutable"));

  await admin(eu, "wait HOST/prod/api:v1");
  for (const node of [eu, us]) {
    expect([await admin(node, "digest HOST/prod/api:v1"), await admin(node, "conflicts")]).toEqual([loser, ""]);
  }
  expect(await admin(us, "audit --action image.rollback --format json")).toContain(`from ${winner} to ${loser}`);
});
