/** A repeated `import` or `copy --all-tags` replaces only the tags that an import set last. */
import { expect, onTestFinished, test } from "vitest";
import { type } from "../../../support/clients/cli-session.ts";
import { meridian, startWorkspace } from "../../../support/clients/cli-workspace.ts";
import { config, descriptorOf, image, index } from "../../../support/fixtures/oci-fixtures.ts";
import { startWatchingProxy } from "../../../support/servers/watching-proxy.ts";

const { node, host } = await startWorkspace();

/** Pushes as any client does, and returns the digest. */
async function push(name: string, seed: string): Promise<string> {
  const [repo = "", tag = ""] = name.split(":");
  const pushed = image({ config: config(seed) });
  await node.client.pushManifest(repo, tag, pushed, [config(seed)]);
  return pushed.digest;
}

const digestOf = async (name: string): Promise<string> => await meridian(`digest ${host}/${name}`);
const statusOf = async (repo: string, reference: string): Promise<number> =>
  (await fetch(`http://${host}/v2/${repo}/manifests/${reference}`, { method: "HEAD" })).status;
const importOf = async (repo: string, ...flags: readonly string[]) =>
  await type(["import", "-q", `${host}/${repo}`, `${host}/new/${repo}`, ...flags]);

test("a tag that a client has moved is kept and named, while one that an import set follows the source", async () => {
  for (const tag of ["latest", "stable"]) await push(`moved:${tag}`, "old");
  await importOf("moved");
  const hotfix = await push("new/moved:latest", "hotfix");
  const next = await push("moved:stable", "next");

  const { exitCode, out, err } = await importOf("moved", "--format", "json");

  expect([await digestOf("new/moved:latest"), await digestOf("new/moved:stable")]).toEqual([hotfix, next]);
  expect(exitCode).toBe(6);
  expect(err).toMatch(/new\/moved:latest.*--overwrite/s);
  expect(JSON.parse(out)).toMatchObject({
    replaced: 1,
    conflicts: 1,
    failed: 0,
    images: [{ target: `${host}/new/moved:latest`, outcome: "conflict" }, { outcome: "replaced" }],
  });
});

test("copy --all-tags follows the source too, and keeps a client's push and delete until --overwrite", async () => {
  const copy = async (...flags: readonly string[]) =>
    await type(["copy", "--all-tags", "-q", `${host}/all`, `${host}/new/all`, ...flags]);
  const state = async () => [
    await digestOf("new/all:latest"),
    await digestOf("new/all:stable"),
    await statusOf("new/all", "leak"),
  ];
  const [old, leak] = [await push("all:latest", "old"), await push("all:leak", "leak")];
  await push("all:stable", "old");
  await copy();
  const hotfix = await push("new/all:latest", "hotfix");
  await meridian(`rm ${host}/new/all@${leak} --yes`);
  const next = await push("all:stable", "next");

  expect(await copy()).toMatchObject({ exitCode: 6, err: expect.stringMatching(/latest is kept.*--overwrite/s) });
  expect(await state()).toEqual([hotfix, next, 404]);
  expect(await copy("--overwrite")).toMatchObject({ exitCode: 0 });
  expect(await state()).toEqual([old, next, 200]);
});

test("copy --all-tags --platform skips, replaces and keeps tags by the platform's digest", async () => {
  const release = async (seed: string): Promise<string> => {
    const child = image({ config: config(seed) });
    await node.client.pushManifest("multi", child.digest, child, [config(seed)]);
    const manifests = [{ ...descriptorOf(child), platform: { os: "linux", architecture: "arm64" } }];
    await node.client.pushManifest("multi", "latest", index([], { fields: { manifests } }));
    return child.digest;
  };
  const copy = async () => {
    const { out } = await type(
      `copy --all-tags --platform linux/arm64 --format json ${host}/multi ${host}/arm`.split(" "),
    );
    return [/"outcome": ?"(\w+)"/.exec(out)?.[1], await digestOf("arm:latest")];
  };

  const first = await release("1");
  expect(await copy()).toEqual(["copied", first]);
  expect(await copy()).toEqual(["skipped", first]);
  const second = await release("2");
  expect(await copy()).toEqual(["replaced", second]);
  const hotfix = await push("arm:latest", "hotfix");
  expect(await copy()).toEqual(["conflict", hotfix]);
});

test("a rollback at the source is followed, and a client's rollback at the target is kept", async () => {
  const digests: string[] = [];
  for (const seed of ["1", "2", "1"]) {
    digests.push(await push("back:live", seed));
    expect(await importOf("back")).toMatchObject({ exitCode: 0 });
    expect(await digestOf("new/back:live")).toBe(digests.at(-1));
  }
  await meridian(`rollback ${host}/new/back:live --to ${digests[1]}`);

  expect(await importOf("back")).toMatchObject({ exitCode: 6 });
  expect(await digestOf("new/back:live")).toBe(digests[1]);
});

test("--overwrite replaces a client's tag, which later imports then replace too", async () => {
  const old = await push("forced:latest", "old");
  await push("new/forced:latest", "own");

  expect(await importOf("forced", "--overwrite")).toMatchObject({ exitCode: 0 });
  expect(await digestOf("new/forced:latest")).toBe(old);
  const next = await push("forced:latest", "next");
  expect(await importOf("forced")).toMatchObject({ exitCode: 0 });
  expect(await digestOf("new/forced:latest")).toBe(next);
});

test("pushes that only restore the order of tags neither add nor remove an import's mark", async () => {
  for (const tag of ["v2", "v3"]) await push(`order:${tag}`, tag);
  await push("other:v4", "v4");
  await push("new/order:v3", "v3");
  await meridian(`import ${host}/other ${host}/new/order`);
  await importOf("order");
  await push("order:v1", "v1");
  await importOf("order");

  for (const tag of ["v2", "v3", "v4"]) await push(`order:${tag}`, "next");
  const { images } = JSON.parse((await importOf("order", "--format", "json")).out);

  expect(images).toMatchObject(["skipped", "replaced", "conflict", "replaced"].map((outcome) => ({ outcome })));
});

test.each(["new", "imported"])("a push to a %s tag that arrives during the import is kept", async (repo) => {
  await push(`${repo}-race:latest`, "old");
  if (repo === "imported") await importOf(`${repo}-race`);
  await push(`${repo}-race:latest`, "next");
  let hotfix = "";
  const proxy = await startWatchingProxy(node.port, async () => {
    hotfix = await push(`new/${repo}-race:latest`, "hotfix");
    return "forward";
  });
  onTestFinished(proxy.close);

  const { exitCode } = await type(["import", `${host}/${repo}-race`, `${proxy.host}/new/${repo}-race`]);

  expect([exitCode, await digestOf(`new/${repo}-race:latest`)]).toEqual([6, hotfix]);
});

test.each([
  ["tag", (repo: string) => `${repo}:latest`],
  ["image", (repo: string, digest: string) => `${repo}@${digest}`],
  ["repository", (repo: string) => `${repo} --all`],
])("a tag stays deleted after a client has removed the %s, until --overwrite", async (kind, removed) => {
  const repo = `removed-${kind}`;
  const digest = await push(`${repo}:latest`, "old");
  await importOf(repo);
  await meridian(`rm ${host}/new/${removed(repo, digest)} --yes`);
  await push(`${repo}:next`, "next");

  const { exitCode, out, err } = await importOf(repo, "--format", "json");

  expect([exitCode, await statusOf(`new/${repo}`, "latest")]).toEqual([6, 404]);
  expect(err).toMatch(/:latest stays deleted.*--overwrite/s);
  expect(JSON.parse(out)).toMatchObject({ copied: 1, conflicts: 1, failed: 0 });
  expect(await importOf(repo, "--overwrite")).toMatchObject({ exitCode: 0 });
  expect(await digestOf(`new/${repo}:latest`)).toBe(digest);
});

test.each(["image", "signature"])("a removed %s does not come back with the attachments", async (kind) => {
  const repo = `signed-${kind}`;
  const signed = await push(`${repo}:v1`, "old");
  const signature = await push(`${repo}:${signed.replace(":", "-")}.sig`, "signature");
  const removed = kind === "image" ? signed : signature;
  await importOf(repo);
  await meridian(`rm ${host}/new/${repo}@${removed} --yes`);

  const { exitCode, out } = await importOf(repo, "--format", "json");

  expect([exitCode, await statusOf(`new/${repo}`, removed)]).toEqual([6, 404]);
  expect(JSON.parse(out)).toMatchObject({ referrers: { copied: 0 } });
});

test("a delete that arrives during the import is kept", async () => {
  await push("delete-race:latest", "old");
  await importOf("delete-race");
  await push("delete-race:latest", "next");
  const proxy = await startWatchingProxy(node.port, async () => {
    await meridian(`rm ${host}/new/delete-race:latest --yes`);
    return "forward";
  });
  onTestFinished(proxy.close);

  const { exitCode } = await type(["import", `${host}/delete-race`, `${proxy.host}/new/delete-race`]);

  expect([exitCode, await statusOf("new/delete-race", "latest")]).toEqual([6, 404]);
});

test("a tag that retention has deleted is no conflict, and is copied again", async () => {
  for (const tag of ["v1", "v2"]) await push(`expired:${tag}`, tag);
  await importOf("expired");
  const apply = async (input: string) => await type(["policy", "apply", "-", "--yes", "--server", host], { input });
  expect(await apply("retention: [{ match: new/expired, keepLast: 1 }]\n")).toMatchObject({ exitCode: 0 });
  await meridian(`gc run --server ${host}`);
  await expect.poll(async () => await statusOf("new/expired", "v1")).toBe(404);
  await apply("{}\n");

  expect(await importOf("expired")).toMatchObject({ exitCode: 0 });
  expect(await statusOf("new/expired", "v1")).toBe(200);
});

test("the API says which tags an import set, and it and the events name the account alone as the actor", async () => {
  await push("marked:v1", "1");
  await importOf("marked");
  await push("new/marked:v2", "2");

  const response = await fetch(`http://${host}/api/v1/repositories/new/marked/tags`);
  const events = await (await fetch(`http://${host}/api/v1/events?follow=false&since=1h&match=new/marked`)).text();

  expect(await response.json()).toMatchObject({
    tags: [
      { tag: "v1", actor: "anonymous", imported: true },
      expect.not.objectContaining({ imported: expect.anything() }),
    ],
  });
  expect(new Set(events.match(/"actor":"[^"]*"/g))).toEqual(new Set(['"actor":"anonymous"']));
});
