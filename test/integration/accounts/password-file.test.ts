import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { basic, tokenIn } from "./secured-node.ts";

async function logIn({ client }: ConfiguredNode, name: string, password: string): Promise<string> {
  return `Bearer ${tokenIn(await client.get("/token", { authorization: basic(name, password) }))}`;
}

async function statusesAt({ client }: ConfiguredNode, ...tokens: readonly string[]): Promise<number[]> {
  return await Array.fromAsync(tokens, async (authorization) => (await client.get("/v2/", { authorization })).status);
}

test("a changed password file ends the tokens of admin, in every region and for good, and no others", async () => {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const adminPasswordFile = join(path, "password");
  const startEu = async (password: string, ...seeds: string[]): Promise<ConfiguredNode> => {
    await writeFile(adminPasswordFile, password);
    return await startConfiguredNode({ data: join(path, "eu"), join: seeds, auth: { adminPasswordFile } });
  };
  let eu = await startEu("first password");
  onTestFinished(async () => await eu.stop());
  const first = await logIn(eu, "admin", "first password");
  const added = await eu.client.post("/api/v1/robots", { headers: { authorization: first }, body: '{"name":"ci"}' });
  const robot = await logIn(eu, "ci", tokenIn(added));
  await using ap = await startConfiguredNode({ data: join(path, "ap"), node: "ap-1", region: "ap", join: [eu.peer] });
  await expect.poll(async () => await statusesAt(ap, first, "Bearer wrong")).toEqual([200, 401]);
  const restartEu = async (password: string): Promise<void> => {
    await eu.stop();
    eu = await startEu(password, ap.peer);
  };

  await restartEu("first password\n");
  expect(await statusesAt(eu, first)).toEqual([200]);

  await restartEu("second password");
  const second = await logIn(eu, "admin", "second password");
  expect(await statusesAt(eu, first, second, robot)).toEqual([401, 200, 200]);
  await expect.poll(async () => await statusesAt(ap, first, second, robot)).toEqual([401, 200, 200]);

  await restartEu("first password");
  expect(await statusesAt(eu, first, second, robot)).toEqual([401, 401, 200]);
});
