/** Types "A stolen machine" for real processes that `init` and `join` have set up, and tries the stolen disk. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import { describe, expect, test } from "vitest";
import { signToken, verifyToken } from "../../../nodes/http/auth/bearer-token.ts";
import { signSession } from "../../../nodes/http/auth/session-password.ts";
import { keyFilesIn } from "../../../nodes/platform/data-directory/key-files.ts";
import { unlessMissing } from "../../../nodes/platform/system/system-error.ts";
import { issueNodeCertificate } from "../../../nodes/platform/tls/ca.ts";
import { RENEWAL_ALPN } from "../../../nodes/rpc/tls/peer-tls.ts";
import type { SigningKey } from "../../../shared/auth/account.ts";
import { invariant } from "../../../shared/invariant.ts";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { eventually } from "../../support/eventually.ts";
import { requestWith } from "../../support/fixtures/certificates.ts";
import { codeBlocks } from "../../support/manual/markdown.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const HOST = "127.0.0.1";
const NEW_PASSWORD = "a-new-password";
const RESTART = "systemctl restart meridian";
const START_MS_MAX = 120_000;

type Machine = Awaited<ReturnType<typeof createMachine>>;

/** All machines share the working directory `root`, which stands for copying files between them. */
async function createMachine(root: string, node: string, stack: AsyncDisposableStack) {
  const home = join(root, node);
  await mkdir(home);
  const directory = join(home, "meridian");
  const [registry, peer, ops] = [await reservedPort(), await reservedPort(), await reservedPort()];
  const env = {
    HOME: home,
    XDG_CONFIG_HOME: home,
    DOCKER_CONFIG: home,
    MERIDIAN_LAB_STATE: join(home, "lab.json"),
    PATH: `${join(PROJECT, "nodes/cli")}:${process.env["PATH"]}`,
  };
  const read = async (name: string) => await readFile(join(directory, name), "utf8");
  const request = async (path: string, options?: Parameters<typeof requestWith>[2]) =>
    await requestWith({ ca: await read("ca.crt") }, `https://${HOST}:${registry}${path}`, options);
  let stop = async (): Promise<void> => {};
  stack.defer(async () => await stop());
  return {
    node,
    directory,
    peer,
    flags: `--dir ${directory} --ports ${registry},${peer},${ops}`,
    read,
    request,
    shell: async (script: string) => (await run("bash", ["-ec", script], { cwd: root, env })).stdout,
    stop: async () => await stop(),
    restart: async () => {
      await stop();
      const words = ["serve", "--config", join(directory, "config.yaml")];
      const child = spawn(join(PROJECT, "nodes/cli/meridian"), words, {
        env: { ...process.env, ...env },
        stdio: "ignore",
      });
      const exited = once(child, "exit");
      stop = async () => {
        child.kill();
        await exited;
      };
      const isReady = async () => (await fetch(`http://${HOST}:${ops}/readyz`).catch(() => undefined))?.ok === true;
      await eventually(async () => (await isReady()) && (await request("/token")).statusCode !== 503, START_MS_MAX);
    },
  };
}

/**
 * Types each block on us-1 or on all `members`, as its comment says. A pipe answers the prompts for passwords. The blocks
 * marked `bash` need a bucket or a proxy, and `production.test.ts` types them.
 */
async function typeGuide(members: readonly Machine[], firstPassword: string): Promise<void> {
  const page = await readFile(join(PROJECT, "docs/stolen-machine.md"), "utf8");
  const blocks = codeBlocks(page).filter(({ language }) => language === "sh");
  for (const [index, { text: commands }] of blocks.entries()) {
    for (const machine of commands.startsWith("# on us-1") ? members.slice(0, 1) : members) {
      const password = index === 0 ? firstPassword : NEW_PASSWORD;
      await machine.shell(
        commands
          .replaceAll("/etc/meridian", machine.directory)
          .replace("node=us-1", `node=${machine.node}`)
          .replaceAll(/\b(us|ap)\.example\.com/g, HOST)
          .replace("meridian login -u admin", `echo ${password} | $& --password-stdin`)
          .replace("meridian user passwd admin", `echo ${NEW_PASSWORD} | $& --password-stdin`)
          .replace(RESTART, ""),
      );
      if (commands.includes(RESTART)) await machine.restart();
    }
  }
}

async function signingKeysOn({ directory }: Machine): Promise<readonly SigningKey[]> {
  const keys = new Map<string, SigningKey>();
  const files = await keyFilesIn(join(directory, "data")).readAll();
  for (const entry of await readdir(join(directory, "data"), { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    // The node is running, and renames files, such as those of its disk reserve.
    const content = (await unlessMissing(readFile(join(entry.parentPath, entry.name), "latin1"))) ?? "";
    for (const [, id = "", file = ""] of content.matchAll(/"id":"([\w-]{12})","clusterKey":"(\w{64})"/g)) {
      const key = files.get(file);
      if (key !== undefined) keys.set(id, { id, secret: Buffer.from(key).toString("base64url") });
    }
  }
  return [...keys.values()];
}

function basic(name: string, password: string): string {
  return `Basic ${btoa(`${name}:${password}`)}`;
}

/** Forges logins of the robot `ops`. The guide leaves its token alone, so only the rotation can end them. */
async function forgeLogins(stolen: Machine, robotToken: string) {
  const context = { keys: await signingKeysOn(stolen), cluster: "meridian", nowMs: Date.now() };
  const { body } = await stolen.request("/token", { headers: { authorization: basic("ops", robotToken) } });
  const { token }: { token: string } = JSON.parse(body.toString());
  const verified = await verifyToken(token, context);
  invariant(verified !== undefined, "the disk has the signing key");
  const login = { ...verified, expiresMs: context.nowMs + 3_600_000 };
  return {
    token: `Bearer ${await signToken(login, context)}`,
    session: basic("ops", await signSession(login, context)),
  };
}

type Credentials = Readonly<Record<"token" | "session" | "invitation", string>>;

/** Trusts the member's current CA, so that every refusal is the member's. */
async function tryEveryWay(stolen: Machine, member: Machine, { token, session, invitation }: Credentials) {
  const ca = await member.read("ca.crt");
  const own = { cert: await stolen.read("state/node.crt"), key: await stolen.read("node.key") };
  const stolenCa = { cert: await stolen.read("ca.crt"), key: await stolen.read("ca.key") };
  const forged = await issueNodeCertificate(stolenCa, { node: "sa-1", hosts: [HOST], days: 1 });
  const connects = async ({ cert, key }: typeof own) =>
    (await requestWith({ cert, key, ca }, `https://${HOST}:${member.peer}/livez`).catch(() => undefined)) !== undefined;
  const statusWith = async (authorization: string) =>
    (await member.request("/api/v1/cluster", { headers: { authorization } })).statusCode;
  const body = JSON.stringify({ token: invitation, peerPort: await reservedPort(), nonce: "n".repeat(16) });
  const renewal = connect({ host: HOST, port: member.peer, ...own, ca, ALPNProtocols: [RENEWAL_ALPN] });
  return {
    renewal: (await text(renewal).catch(String)).includes("BEGIN CERTIFICATE"),
    peer: await connects(own),
    peerUnderNewName: await connects(forged),
    token: await statusWith(token),
    session: await statusWith(session),
    firstPassword: await statusWith(basic("admin", (await stolen.read("admin-password")).trim())),
    invitation: (await member.request("/api/v1/invitations/check", { method: "POST", body })).statusCode,
  };
}

describe("a stolen machine", needs("linux"), () => {
  test("after the guide, nothing on the first node's disk lets anybody in", { timeout: 900_000 }, async () => {
    await using stack = new AsyncDisposableStack();
    const { path: root, remove } = await temporaryFolder();
    stack.defer(remove);
    const create = async (node: string) => await createMachine(root, node, stack);
    const [eu, us, ap] = [await create("eu-1"), await create("us-1"), await create("ap-1")];
    const invite = (node: string) => `meridian members invite ${node} --region ${node.slice(0, 2)} --host ${HOST}`;
    const enroll = async (machine: Machine, issuer: Machine, flags: string) => {
      await machine.shell(
        `echo '${await issuer.shell(`${invite(machine.node)} ${flags}`)}' | meridian join - ${machine.flags}`,
      );
      await machine.restart();
    };
    await eu.shell(`meridian init --region eu --host ${HOST} ${eu.flags}`);
    await eu.restart();
    await enroll(us, eu, "");
    await enroll(ap, eu, "--with-ca-key");
    const firstPassword = (await eu.read("admin-password")).trim();
    const robotToken = (await eu.shell("meridian robot add ops; meridian access grant ops admin '**' >&2")).trim();
    const invited = await ap.shell(
      `echo ${firstPassword} | meridian login -u admin --password-stdin; ${invite("sa-2")}`,
    );
    // The stolen node keeps running at its address, which the others have as a seed.
    const credentials = { ...(await forgeLogins(eu, robotToken)), invitation: /mjoin1_\S+/.exec(invited)?.[0] ?? "" };
    const stolenKeys = await signingKeysOn(eu);
    expect(await tryEveryWay(eu, ap, credentials)).toEqual({
      renewal: true,
      peer: true,
      peerUnderNewName: true,
      token: 200,
      session: 200,
      firstPassword: 200,
      invitation: 200,
    });

    await typeGuide([us, ap], firstPassword);

    for (const member of [us, ap]) {
      expect(await tryEveryWay(eu, member, credentials)).toEqual({
        renewal: false,
        peer: false,
        peerUnderNewName: false,
        token: 401,
        session: 401,
        firstPassword: 401,
        invitation: 403,
      });
    }
    expect(await signingKeysOn(eu)).toEqual(stolenKeys);

    await eu.stop();
    await rm(eu.directory, { recursive: true });
    await enroll(eu, us, "--replace");
    await us.shell("meridian verify --timeout 2m");
    const headers = { authorization: basic("admin", NEW_PASSWORD) };
    for (const member of [eu, us, ap]) {
      expect((await member.request("/api/v1/cluster", { headers })).statusCode).toBe(200);
    }
  });
});
