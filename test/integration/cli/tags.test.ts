/** Rollback, traceability, immutable tags, quotas and retention, from the command line against a real node. */
import { afterAll, expect, test } from "vitest";
import { OCI_IMAGE_CONFIG } from "../../../shared/oci/media-types.ts";
import { type Typed, type TypedIn, type } from "../../support/clients/cli-session.ts";
import { type Content, content, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { startTestNode } from "../../support/test-node.ts";

const node = await startTestNode();
afterAll(async () => await node[Symbol.asyncDispose]());
const { client } = node;
const [a, b] = [index([], { fields: { annotations: { name: "a" } } }), index([])];

async function meridian(line: string, options: TypedIn = {}): Promise<Typed> {
  return await type(line.split(" "), { environment: { MERIDIAN_SERVER: `${client.host}:${client.port}` }, ...options });
}

async function pushImage(repo: string, tag: string, config: Content): Promise<Content> {
  const manifest = image({ config, layers: [] });
  await client.pushBlob(repo, config.bytes);
  await client.pushManifest(repo, tag, manifest);
  return manifest;
}

test("rollback goes to the previous manifest or a named one, and restores a removed tag", async () => {
  await client.pushManifest("back", "live", a);
  expect((await meridian("rollback back:live")).exitCode).toBe(3);
  for (const manifest of [b, b]) await client.pushManifest("back", "live", manifest);

  expect((await meridian("rollback back:live")).out).toContain(`/back:live@${a.digest}\n`);
  expect((await meridian(`rollback back:live --to ${b.digest.slice(0, 19)}`)).out).toContain(b.digest);
  await meridian("rm back:live");
  expect((await meridian("rollback back:live")).err).toBe("tag restored\n");
  await meridian(`rm back@${a.digest}`);
  expect(await meridian(`rollback back:live --to ${a.digest}`)).toMatchObject({
    exitCode: 3,
    err: expect.stringContaining("may have been deleted"),
  });
  expect((await meridian("rollback back")).exitCode).toBe(2);
  expect((await meridian("digest back:live")).out).toBe(`${b.digest}\n`);
});

test("rollback --to takes a tag of the repository, also one that reads as a short digest", async () => {
  const likeDigest = b.digest.slice("sha256:".length, 19);
  for (const tag of ["v1", likeDigest]) await client.pushManifest("named", tag, a);
  await client.pushManifest("named", "stable", b);

  expect((await meridian("rollback named:stable --to abc1234")).exitCode).toBe(3);
  expect((await meridian("rollback named:stable --to v2")).exitCode).toBe(3);
  for (const to of ["other:v1", "sha256:v1"]) {
    expect((await meridian(`rollback named:stable --to ${to}`)).exitCode).toBe(2);
  }
  expect((await meridian("digest named:stable")).out).toBe(`${b.digest}\n`);
  for (const tag of [likeDigest, "v1"]) {
    expect((await meridian(`rollback named:stable --to ${tag}`)).out).toContain(`/named:stable@${a.digest}\n`);
  }
  expect((await meridian("digest named:stable")).out).toBe(`${a.digest}\n`);
  expect((await meridian("rollback named:stable --to v1")).err).toBe("the tag keeps this image\n");
  for (const to of [`sha256:${likeDigest}`, likeDigest.slice(0, -1)]) {
    expect((await meridian(`rollback named:stable --to ${to}`)).out).toContain(`/named:stable@${b.digest}\n`);
  }
});

test("digest --at answers from the history", async () => {
  await client.pushManifest("past", "live", a);
  const [first = ""] = /^\d\S+/m.exec((await meridian("history past:live")).out) ?? [];
  await client.pushManifest("past", "live", b);

  expect((await meridian(`digest past:live --at ${first}`)).out).toBe(`${a.digest}\n`);
  expect((await meridian("digest past:live --at 0s")).out).toBe(`${b.digest}\n`);
  expect(await meridian("digest past:live --at 1h")).toMatchObject({
    exitCode: 3,
    err: expect.stringContaining(`begins at ${first}`),
  });
  expect((await meridian("digest past:live --at 2020-02-30")).exitCode).toBe(2);
});

test("inspect shows the commit and the other tags, and rm names those and asks first", async () => {
  const config = content('{"config":{"Labels":{"org.opencontainers.image.revision":"c0ffee"}}}', OCI_IMAGE_CONFIG);
  const annotations = { "org.opencontainers.image.source": "https://git.example/app" };
  const root = index([await pushImage("trace", "amd64", config)], { fields: { annotations } });
  for (const tag of ["v1", "stable", "latest"]) await client.pushManifest("trace", tag, root);

  expect((await meridian("inspect trace:v1")).out).toContain(
    "\ncommit: c0ffee\nsource: https://git.example/app\nalso tagged: latest, stable\n",
  );
  expect(await meridian(`rm trace:v1@${root.digest}`, { isTerminal: true, input: "n\n" })).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining("also removes the tags latest, stable"),
  });
  expect((await meridian(`rm trace:v1@${root.digest}`)).err).toBe(
    "manifest and its tags removed: latest, stable, v1\n",
  );
});

test("rm of a platform names the indexes that break, nested ones too, before it asks and afterwards", async () => {
  const arm = await pushImage("multi", "arm", layer("arm"));
  const inner = index([arm]);
  await client.pushManifest("multi", inner.digest, inner);
  await client.pushManifest("multi", "release", index([inner]));
  const line = `rm multi:arm@${arm.digest}`;
  const broken = `multi:release, multi@${inner.digest}`;

  expect(await meridian(line, { isTerminal: true, input: "n\n" })).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining(`breaks the indexes ${broken}. Go on?`),
  });
  const { exitCode, out, err } = await meridian(`${line} --format json`);

  expect([exitCode, err]).toEqual([0, expect.stringContaining(`the indexes ${broken} can no longer be pulled whole`)]);
  expect(JSON.parse(out)).toMatchObject({ tags: ["arm"], brokenIndexes: [inner.digest, "release"] });
});

test("no command changes an immutable tag, and its layers cannot be deleted", async () => {
  await client.pushManifest("fixed", "v1", a);
  const { digest } = await pushImage("fixed", "v1", layer("fixed"));
  await meridian("policy apply -", { input: "immutable: [{ match: fixed }]" });

  for (const line of ["push sample:hello fixed:v1", "rollback fixed:v1", "rm fixed:v1", `rm fixed@${digest}`]) {
    expect(await meridian(line)).toMatchObject({
      exitCode: 4,
      err: expect.stringContaining("tag fixed:v1 is immutable"),
    });
  }
  expect((await client.delete(`/v2/fixed/blobs/${layer("fixed").digest}`)).status).toBe(403);
});

test("concurrent pushes do not overshoot a quota", async () => {
  const blobs = ["1", "2", "3", "4", "5", "6"].map((seed) => layer(seed, 10_000));
  for (const blob of blobs) await client.pushBlob("team/app", blob.bytes);
  // Under the quota, the third upload would be refused already.
  await meridian("policy apply -", { input: "quotas: [{ match: 'team/**', size: 25KiB }]" });

  const answers = await Promise.all(
    blobs.map(async (config) => await client.putManifest("team/app", "v1", image({ config, layers: [] }))),
  );

  expect(
    answers
      .map(({ status }) => String(status))
      .toSorted()
      .join(" "),
  ).toBe("201 201 403 403 403 403");
  expect((await meridian("policy plan")).out).toContain(
    "quota rule 1 (team/**): 59KiB of 25KiB used (39KiB by unfinished uploads)",
  );
});

test.each(["retention", "policy"])("%s plan lists what a draft would delete, and deletes nothing", async (command) => {
  await client.pushManifest("ci", "1", a);
  await client.pushManifest("ci", "2", b);

  const { out } = await meridian(`${command} plan -`, {
    input: "retention: [{ match: ci, keepLast: 1, untagged: 7d }]",
  });

  expect(out).toMatch(
    /\ntag +ci:1 .*\nretention rule 1 \(ci\) deletes tags: 1, manifests now: 0, manifests later: 1\n/,
  );
  expect((await meridian("tags ci")).out).toBe("1\n2\n");
});
