/** A command that a second run would undo is sent once, and its hints never advise that run. */
import { once } from "node:events";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import { afterAll, expect, test } from "vitest";
import { named } from "../../simulation/policy/repository.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";

const cluster = await GatedCluster.create();
afterAll(async () => await cluster[Symbol.asyncDispose]());
const eu = await cluster.add("eu");
const [good, bad] = [named("good"), named("bad")];
const LOSSES = ["a reset", 502, 503, 504, "a timeout"] as const;

/** A load balancer that passes every request on, and leaves the node's answer to `forward`. */
async function startFront(forward: (got: IncomingMessage, answer: ServerResponse) => void) {
  const server = createServer((asked, answer) => {
    const { method, url: path, headers } = asked;
    asked.pipe(
      request(`http://${eu.registry}`, { method, path, headers, agent: false }, (got) => forward(got, answer)),
    );
  });
  const port = await reservedPort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  return { address: `127.0.0.1:${port}`, [Symbol.dispose]: () => server.close().closeAllConnections() };
}

function passOn(got: IncomingMessage, answer: ServerResponse, headers = {}): void {
  got.pipe(answer.writeHead(got.statusCode ?? 502, { ...got.headers, ...headers }));
}

/** Loses the answer to the first request whose path ends in `suffix`. */
async function losing(suffix: string, loss: (typeof LOSSES)[number], meanwhile?: () => Promise<unknown>) {
  let isLost = false;
  const front = await startFront((got, answer) => {
    if (isLost || answer.req.url?.endsWith(suffix) !== true) return passOn(got, answer);
    isLost = true;
    got.resume();
    if (loss === "a reset") answer.destroy();
    else if (loss !== "a timeout") {
      const lose = () => answer.writeHead(loss).end();
      Promise.resolve(meanwhile?.()).then(lose, lose);
    }
  });
  return { ...front, flags: loss === "a timeout" ? " --timeout 2s" : "" };
}

function hintOf({ err }: { readonly err: string }): string {
  return /try: +(.*)/.exec(err)?.[1] ?? "";
}

/** Types the command that the hint ends with. */
async function follow(failed: { readonly err: string }) {
  return await cluster.type(hintOf(failed).split("meridian ").at(-1) ?? "");
}

async function release(repo: string): Promise<void> {
  for (const manifest of [good, bad]) await eu.client.pushManifest(repo, "live", manifest);
}

async function digestOf(image: string): Promise<string> {
  return (await cluster.type(`digest ${image}`)).out.trim();
}

test.for(LOSSES)("a rollback whose answer is lost to %s stays when it is repeated", async (loss) => {
  const repo = `lost-${LOSSES.indexOf(loss)}`;
  await release(repo);
  using front = await losing("/rollback", loss);

  const first = await cluster.type(`rollback ${front.address}/${repo}:live${front.flags}`);

  // After a reset or a 503 the CLI repeats the request by itself.
  const isRepeated = loss === "a reset" || loss === 503;
  const last = isRepeated ? first : await follow(first);
  expect(last).toMatchObject({ exitCode: 0, out: expect.stringContaining(good.digest) });
  expect(await digestOf(`${repo}:live`)).toBe(good.digest);
});

test("a rollback keeps a push that arrives before the CLI repeats its request", async () => {
  const fix = named("fix");
  await release("raced");
  using front = await losing("/rollback", 503, async () => await eu.client.pushManifest("raced", "live", fix));

  const failed = await cluster.type(`rollback ${front.address}/raced:live`);

  expect([failed.exitCode, hintOf(failed)]).toEqual([5, expect.stringContaining("meridian history")]);
  expect(await digestOf("raced:live")).toBe(fix.digest);
});

test.for(["a reset", 503, 504] as const)("an undelete whose answer is lost to %s undoes one delete", async (loss) => {
  const repo = `twice-${LOSSES.indexOf(loss)}`;
  for (const [tag, manifest] of Object.entries({ old: bad, new: good })) {
    await eu.client.pushManifest(repo, tag, manifest);
    await cluster.type(`rm ${repo} --all --yes`);
  }
  using front = await losing("/undelete", loss);

  const failed = await cluster.type(`undelete ${front.address}/${repo}`);

  expect(hintOf(failed)).toContain("may undo an earlier rm --all");
  expect((await follow(failed)).out).toContain(bad.digest.slice(0, 19));
  expect(jsonOf(await eu.client.get(`/v2/${repo}/tags/list`))).toMatchObject({ tags: ["new"] });
});

test.for(["a reset", 504] as const)("a policy rollback whose answer is lost to %s names its version", async (loss) => {
  for (const match of ["good", `bad-${LOSSES.indexOf(loss)}`]) await cluster.apply({ immutable: [{ match }] });
  using front = await losing("/policies/rollback", loss);

  const failed = await cluster.type(`policy rollback --server ${front.address}`);

  expect((await follow(failed)).out).toContain("is in force already");
  expect((await cluster.type("policy show")).out).toContain('"good"');
});

test("a tag that is repeated as its hint says promotes the same image, although the source has moved", async () => {
  await eu.client.pushManifest("promoted", "staging", good);
  using front = await losing("/manifests/prod", "a timeout");

  const failed = await cluster.type(`tag ${front.address}/promoted:staging prod${front.flags}`);
  await eu.client.pushManifest("promoted", "staging", bad);

  expect((await follow(failed)).exitCode).toBe(0);
  expect(await digestOf("promoted:prod")).toBe(good.digest);
});

test("under an unmet write concern, a rollback says that the tag has moved, and how to wait again", async () => {
  const us = await cluster.add("us");
  await expect.poll(async () => (await cluster.type("status")).out).toContain("2 of 2 nodes");
  await Promise.all([release("prod/app"), release("prod/api")]);
  await cluster.apply({ replication: [{ match: "prod/**", writeConcern: { regions: 2, timeout: "1s" } }] });
  await us.stop();

  const failed = await cluster.type("rollback prod/app:live");
  const answer = await eu.client.send("POST", "/api/v1/repositories/prod/api/tags/live/rollback", { body: "{}" });

  expect(failed).toMatchObject({ exitCode: 8, err: expect.stringContaining(`points to ${good.digest} now`) });
  expect(failed.err).not.toContain("trying again");
  expect(await follow(failed)).toMatchObject({ exitCode: 8, err: expect.stringContaining("write concern not met") });
  expect(await digestOf("prod/app:live")).toBe(good.digest);
  expect([answer.status, answer.headers["retry-after"]]).toEqual([503, undefined]);
  expect(jsonOf(answer)).toMatchObject({
    errors: [{ detail: { digest: good.digest, required: 2, hint: expect.stringContaining(`--to ${good.digest}`) } }],
  });
});

test("a release that has set no tag warns of moved tags only if another tag came before it", async () => {
  await cluster.apply({
    replication: [{ match: "prod/**", tags: "v*", writeConcern: { regions: 2, timeout: "200ms" } }],
    immutable: [{ match: "prod/**", tags: "v*" }],
  });
  await eu.client.pushManifest("prod/web", "built", good);
  // The CLI asks five times, and the node would have it pause for seconds in between.
  using front = await startFront((got, answer) =>
    passOn(got, answer, got.statusCode === 503 ? { "retry-after": "0" } : {}),
  );
  const tag = async (tags: string) => await cluster.type(`tag ${front.address}/prod/web:built ${tags}`);

  expect(hintOf(await tag("v1"))).toMatch(/^to repeat it/);
  expect(hintOf(await tag("stable v1"))).toMatch(/^some tags may have moved/);
});
