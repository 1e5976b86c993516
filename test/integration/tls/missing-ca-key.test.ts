import { readFile, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { parseToken } from "../../../shared/cluster/invitation-token.ts";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { needs } from "../../support/runner/requirements.ts";
import { certificateAlertsAt, enroll, invite, redeem, startFounder } from "./enrolled-cluster.ts";
import { DONE, newMachine } from "./setup-machine.ts";

test("a node starts without its ca.key, warns, and uses the file as soon as it is back", async () => {
  const eu = await startFounder();
  const file = join(eu.directory, "ca.key");
  await eu.stop();
  await rename(file, `${file}.saved`);

  await eu.start();

  await expect.poll(async () => await certificateAlertsAt(eu)).toContain(`no such file: ${file}`);
  expect(await certificateAlertsAt(eu)).toContain("no member has the CA's key");
  expect((await certificateAlertsAt(eu)).match(/never a key that was stolen/g)).toHaveLength(2);
  expect(eu.logged.filter((line) => line.startsWith("cannot use the CA's key"))).toHaveLength(1);
  expect((await eu.request("/healthz/region")).statusCode).toBe(200);
  await rename(`${file}.saved`, file);
  await expect.poll(async () => await certificateAlertsAt(eu)).toBe("");
  expect((await redeem(eu, await invite(eu, "us-1"))).cert).toContain("BEGIN CERTIFICATE");
});

test("when a running node loses its ca.key, status says so everywhere, and another holder invites", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1 --with-ca-key");

  await rm(join(eu.directory, "ca.key"));

  await expect.poll(async () => (await us.cli("status")).out).toContain("eu-1 cannot use the CA's key");
  expect(parseToken(await invite(eu, "ap-1")).issuer).toBe("us-1");
});

test("the steps that replace the CA give its key to the node that lost the old one", needs("linux"), async () => {
  const [eu, us] = [await newMachine(), await newMachine()];
  await eu.init();
  await rm(eu.at("ca.key"));
  await eu.run(`cert create-ca --dir ${eu.at("../new")}`);
  await eu.run(`cert create-node eu-1 --dir ${eu.at("../new")}`);
  const page = await readFile(join(PROJECT, "docs/reference/deployment.md"), "utf8");
  const [, steps] = /^dir=\/etc\/meridian (.*?)^```/ms.exec(page) ?? [];

  await run("bash", ["-ec", `cd ${eu.at("..")}; systemctl() { :; }; dir=${eu.at()} ${steps}`]);

  expect((await stat(eu.at("ca.key"))).mode).toBe((await stat(eu.at("node.key"))).mode);
  await eu.start();
  await eu.ready();
  expect(await us.join(await eu.invite())).toMatchObject(DONE);
});
