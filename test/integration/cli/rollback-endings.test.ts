/** However a rollback ends, its user knows a command that is safe to repeat, also with only the push permission. */
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { named } from "../../simulation/policy/repository.ts";
import { type TypedIn, type } from "../../support/clients/cli-session.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { startSecuredNode } from "../accounts/secured-node.ts";

const node = await startSecuredNode();
afterAll(async () => await node[Symbol.asyncDispose]());
const ACCOUNTS = { admin: node.admin, pusher: await node.robot("pusher", "push team/**") };
const [good, bad] = [named("good"), named("bad")];

async function rollback(account: keyof typeof ACCOUNTS, line: string, typedIn: TypedIn = {}) {
  const auth = ACCOUNTS[account].authorization.replace("Basic ", "");
  await writeFile(
    join(node.folder, "config.json"),
    JSON.stringify({ auths: { [line.split("/")[0] ?? ""]: { auth } } }),
  );
  return await type(["rollback", ...line.split(" ")], { environment: { DOCKER_CONFIG: node.folder }, ...typedIn });
}

async function release(repo: string): Promise<void> {
  for (const manifest of [good, bad]) await node.admin.pushManifest(repo, "live", manifest);
}

async function live(repo: string): Promise<unknown> {
  return (await node.admin.head(`/v2/${repo}/manifests/live`)).headers["docker-content-digest"];
}

/** A load balancer that answers 503 in place of each successful rollback, and can drop the preconditions. */
async function failingAfterMove({ onMoved = (): void => undefined, isConditional = true } = {}) {
  const server = createServer((asked, answer) => {
    const { method, url: path = "" } = asked;
    const { "if-match": _ignored, ...unconditional } = asked.headers;
    const headers = isConditional ? asked.headers : unconditional;
    const passed = request(`http://${node.registry}`, { method, path, headers, agent: false }, (got) => {
      const status = got.statusCode ?? 502;
      if (status !== 200 || !path.includes("/rollback")) return void got.pipe(answer.writeHead(status, got.headers));
      got.resume();
      onMoved();
      answer.writeHead(503, { "retry-after": "120" }).end();
    });
    asked.pipe(passed);
  });
  const port = await reservedPort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  return { address: `127.0.0.1:${port}`, [Symbol.dispose]: () => server.close().closeAllConnections() };
}

test("an account with only the push permission rolls back, and still cannot read the history", async () => {
  await release("team/app");
  const image = `${node.registry}/team/app:live`;

  expect(await rollback("pusher", image)).toMatchObject({ exitCode: 0, out: `${image}@${good.digest}\n` });
  expect(await rollback("pusher", image)).toMatchObject({ exitCode: 5, err: expect.stringContaining("--to") });
  for (const _ of ["first", "repeated"]) {
    expect(await rollback("pusher", `${image} --to ${bad.digest}`)).toMatchObject({ exitCode: 0 });
  }
  expect(await live("team/app")).toBe(bad.digest);
  await node.admin.send("DELETE", "/v2/team/app/manifests/live");
  expect(await rollback("pusher", image)).toMatchObject({ exitCode: 0, err: expect.stringContaining("tag restored") });
  expect((await ACCOUNTS.pusher.api("GET", "repositories/team/app/tags/live/history")).status).toBe(403);
});

test("an account without the push permission is refused, and learns no digest", async () => {
  await release("other/app");

  const refused = await rollback("pusher", `${node.registry}/other/app:live`);

  expect(refused).toMatchObject({ exitCode: 4, err: expect.not.stringContaining("sha256") });
  expect(await live("other/app")).toBe(bad.digest);
});

test.for(["admin", "pusher"] as const)("the retries of %s end at --timeout, with the safe command", async (account) => {
  const repo = `team/late-${account}`;
  await release(repo);
  using front = await failingAfterMove();
  const image = `${front.address}/${repo}:live`;

  const failed = await rollback(account, `${image} --timeout 2s --plain-http -q`);

  const command = `meridian rollback ${image} --to ${good.digest} --plain-http\n`;
  expect(failed).toMatchObject({ exitCode: 7, err: expect.stringContaining(command) });
  expect(await live(repo)).toBe(good.digest);
});

test.for(["admin", "pusher"] as const)("a quiet rollback by %s names the safe command at a signal", async (account) => {
  const repo = `team/stopped-${account}`;
  await release(repo);
  const stop = new AbortController();
  using front = await failingAfterMove({ onMoved: () => stop.abort() });
  const image = `${front.address}/${repo}:live`;

  const failed = await rollback(account, `${image} -q`, { signal: stop.signal });

  const command = `meridian rollback ${image} --to ${good.digest}\n`;
  expect(failed).toMatchObject({ exitCode: 130, err: expect.stringContaining(command) });
});

test("a request without a target is sent once, in case the node ignores its precondition", async () => {
  await release("team/once");
  using front = await failingAfterMove({ isConditional: false });

  const failed = await rollback("pusher", `${front.address}/team/once:live`);

  expect(failed).toMatchObject({ exitCode: 8, err: expect.stringContaining("the tag may have moved") });
  expect(await live("team/once")).toBe(good.digest);
});

test("a failed precondition is reported only for a rollback that the policy allows", async () => {
  await release("team/fixed");
  const input = JSON.stringify({ immutable: [{ match: "team/fixed" }] });
  const auths = { [node.registry]: { auth: node.admin.authorization.replace("Basic ", "") } };
  await writeFile(join(node.folder, "config.json"), JSON.stringify({ auths }));
  const environment = { DOCKER_CONFIG: node.folder, MERIDIAN_SERVER: node.registry };
  await type(["policy", "apply", "-", "--yes"], { environment, input });

  const path = "/api/v1/repositories/team/fixed/tags/live/rollback";
  const answer = await ACCOUNTS.pusher.send("POST", path, { body: "{}", headers: { "if-match": '"other"' } });

  expect(answer.status).toBe(403);
});
