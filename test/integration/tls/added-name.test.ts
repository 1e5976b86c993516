import { writeFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { hostsOf } from "../../../nodes/platform/tls/ca.ts";
import { twoNodes } from "./setup-machine.ts";

test("a shared name that is added to the configurations reaches each certificate at once, and the keys stay", async () => {
  const { eu, us } = await twoNodes();
  const keys = async () => [await eu.read("node.key"), await us.read("node.key")];
  const hostsAt = async ({ read }: typeof eu) => hostsOf(await read("state/node.crt"));
  const status = async () => (await eu.run("status")).out;
  const addName = async ({ at, read, run, stop, start }: typeof eu) => {
    const config = await read("config.yaml");
    await writeFile(at("config.yaml"), config.replace("advertise:\n", "$&  shared: https://registry.test:8443\n"));
    expect.soft((await run(`config check ${at("config.yaml")}`)).err).toContain("the running node adds it");
    await stop();
    await start();
  };
  const [before, certificate] = [await keys(), await us.read("state/node.crt")];

  // Only the issuer's configuration decides which name a node gets.
  await addName(us);
  await expect.poll(status).toMatch(/us-1 cannot renew.*through eu-1: it does not add registry.test/s);
  expect(await us.read("state/node.crt")).toBe(certificate);
  await addName(eu);

  await expect.poll(async () => await hostsAt(eu)).toEqual(["eu-1", "127.0.0.1", "registry.test"]);
  await expect.poll(async () => await hostsAt(us)).toEqual(["us-1", "127.0.0.1", "registry.test"]);
  await expect.poll(status).not.toContain("cannot renew");
  expect(await keys()).toEqual(before);
});
