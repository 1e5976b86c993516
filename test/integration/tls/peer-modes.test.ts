/** `init --tunnel`, and `members invite` with `--tunnel` or `--dial-out`. */
import { existsSync } from "node:fs";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { callIssuer } from "../../../nodes/cli/setup/issuer-client.ts";
import { INVITATIONS_API } from "../../../shared/api/invitations.ts";
import { findToken, formatToken } from "../../../shared/cluster/invitation-token.ts";
import { DONE, firstNode, newMachine, refusal } from "./setup-machine.ts";

/** Nothing listens at this address, so it stands for a machine whose peer port is closed. */
const CLOSED_HOST = "127.0.0.2";

async function withTunnel() {
  const eu = await newMachine();
  expect(await eu.init("--tunnel")).toMatchObject(DONE);
  await eu.start();
  await eu.ready();
  return eu;
}

test.for([
  ["--tunnel", "tunnel"],
  ["--dial-out", "dialOut"],
] as const)("a node that is invited with %s has peers.%s, and joins by the issuer's URL", async ([flag, key]) => {
  const [eu, us] = [await withTunnel(), await newMachine()];

  expect(await us.join(await eu.invite(flag))).toMatchObject(DONE);

  expect(parse(await eu.read("config.yaml"))).toHaveProperty("peers", { tls: expect.anything(), tunnel: true });
  expect(parse(await us.read("config.yaml"))).toHaveProperty("peers", { tls: expect.anything(), [key]: true });
  expect(await us.read("state/members")).toBe(`https://127.0.0.1:${eu.ports[0]}\n`);
  await us.start();
  await us.ready();
  await expect.poll(async () => (await eu.run("status")).out).toContain("2 of 2 nodes reachable");
});

test.for([
  ["us", "--tunnel", false],
  ["us", "--dial-out", false],
  ["us", "", true],
  ["eu", "--tunnel", true],
] as const)("a node of %s, invited with '%s', needs an open peer port: %s", async ([region, flag, isNeeded]) => {
  const eu = await withTunnel();
  const token = findToken((await eu.run(`members invite new --region ${region} --host ${CLOSED_HOST} ${flag}`)).out);
  const json = { token: formatToken(token), peerPort: eu.ports[1], nonce: "sixteen characters" };

  const checked = await callIssuer(token, INVITATIONS_API.check, json, new AbortController().signal);

  expect(checked.dialProblem !== undefined).toBe(isNeeded);
});

test("a second region that dials out is not invited, but a further node of the first is", async () => {
  const [eu, us] = [await withTunnel(), await newMachine()];
  expect(await us.join(await eu.invite("--dial-out"))).toMatchObject(DONE);
  await us.start();
  await expect.poll(async () => (await eu.run("members")).out).toMatch(/us-1 +us +alive/);

  const invite = async (region: string) =>
    await eu.run(`members invite new --region ${region} --host a.test --dial-out`);

  expect(await invite("ap")).toEqual(refusal(5, "the region us dials out already"));
  expect(await invite("us")).toMatchObject(DONE);
});

test.for([
  ["--tunnel", "tunnel"],
  ["--dial-out", "dialOut"],
] as const)("later invitations for a region with %s need no flag", async ([flag, peerMode]) => {
  const [eu, us] = [await withTunnel(), await newMachine()];
  expect(await us.join(await eu.invite(flag))).toMatchObject(DONE);
  await us.start();
  await expect.poll(async () => (await eu.run("members")).out).toMatch(/us-1 +us +alive/);

  const modeOf = async (words: string) =>
    findToken((await eu.run(`members invite ${words} --host a.test`)).out).peerMode;

  expect(await modeOf("us-2 --region us")).toBe(peerMode);
  expect(await modeOf("us-1 --region us --replace")).toBe(peerMode);
  expect(await modeOf("ap-1 --region ap")).toBeUndefined();
});

test("a region that dials out is no fallback for the clients of others, unless --regions names it", async () => {
  const [eu, us] = [await withTunnel(), await newMachine()];
  expect(await us.join(await eu.invite("--dial-out"))).toMatchObject(DONE);
  await us.start();
  await expect.poll(async () => (await eu.run("status")).out).toContain("2 of 2 nodes reachable");

  const listsUs = async (words: string): Promise<boolean> => {
    const printed = await eu.run(`config ${words}`);
    expect(printed.exitCode).toBe(0);
    return printed.out.includes(`127.0.0.1:${us.ports[0]}`);
  };

  for (const command of ["client containerd", "front haproxy --shared https://registry.test"]) {
    expect(await listsUs(`${command} --region eu`)).toBe(false);
    expect(await listsUs(`${command} --region eu --regions us`)).toBe(true);
    expect(await listsUs(`${command} --region us`)).toBe(true);
  }
});

test("a token without its setting is refused, and the whole one stays valid", async () => {
  const [eu, us] = [await withTunnel(), await newMachine()];
  const token = await eu.invite("--dial-out");

  const dropped = await us.join(formatToken({ ...findToken(token), peerMode: undefined }));

  expect(dropped).toEqual(refusal(4, "this cluster does not know the token"));
  expect(existsSync(us.at())).toBe(false);
  expect(await us.join(token)).toMatchObject(DONE);
});

test("a node that is already set up does not ignore the setting of a new token", async () => {
  const [eu, us] = [await withTunnel(), await newMachine()];
  expect(await us.join(await eu.invite())).toMatchObject(DONE);

  const again = await us.join(await eu.invite("--tunnel --replace"));

  expect(again).toEqual(refusal(5, "it lacks the token's peers.tunnel"));
});

test("the flags exclude each other, and belong to invite", async () => {
  const eu = await firstNode();

  expect(await eu.run("members invite us-1 --region us --host us.test --tunnel --dial-out")).toEqual(
    refusal(2, "but not both"),
  );
  expect(await eu.run("members drain eu-1 --dial-out")).toEqual(refusal(2, "work only with invite"));
});
