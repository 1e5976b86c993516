/** A rollback leaves a tag that can be pulled, and replaces only the image that its user has seen. */
import { afterAll, expect, test } from "vitest";
import { ifUnchanged } from "../../../shared/api/endpoint.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";

const cluster = await GatedCluster.create();
afterAll(async () => await cluster[Symbol.asyncDispose]());
const [eu, us] = [await cluster.add("eu"), await cluster.add("us")];
await eventually(async () => (await cluster.type("status")).out.includes("2 of 2 nodes"), 60_000);
const signer = new Signer();
await cluster.apply({
  replication: [{ match: "**", regions: { "*": "lazy" }, minRegions: 1 }],
  security: [
    { match: "gated/**", signedBy: [signer.publicKey] },
    { match: "warned", signedBy: [signer.publicKey], enforce: false },
  ],
});

async function push(repo: string, name: string, node = eu, tag = "live"): Promise<string> {
  const blobs = [config(`${repo} ${name}`), layer(`${repo} ${name}`, 200_000)] as const;
  const manifest = image({ config: blobs[0], layers: [blobs[1]] });
  await node.client.pushManifest(repo, tag, manifest, blobs);
  if (name === "signed") {
    await node.client.pushManifest(repo, signatureTag(manifest.digest), ...signer.sign(manifest.digest));
  }
  return manifest.digest;
}

async function post(repo: string, to: string | undefined, headers: Record<string, string> = {}): Promise<number> {
  const path = `/api/v1/repositories/${repo}/tags/live/rollback`;
  return (await eu.client.send("POST", path, { body: JSON.stringify({ to }), headers })).status;
}

async function live(repo: string): Promise<string> {
  return (await cluster.type(`digest ${repo}:live`)).out.trim();
}

test("a rollback to an image that a gate blocks is refused, unless it is forced", async () => {
  const [unsigned, signed] = [await push("gated/app", "unsigned"), await push("gated/app", "signed")];

  const refused = await cluster.type("rollback gated/app:live");

  expect(refused).toMatchObject({ exitCode: 4, err: expect.stringMatching(/blocked by the security.*--force/s) });
  expect(await post("gated/app", undefined)).toBe(403);
  expect(await cluster.pull(eu, "gated/app:live")).toBe("pulled");
  expect(await cluster.type("rollback gated/app:live --force")).toMatchObject({
    exitCode: 0,
    err: expect.stringContaining("pulls of gated/app:live fail: blocked"),
  });
  expect(await post("gated/app", unsigned)).toBe(200);
  expect((await cluster.type(`rollback gated/app:live --to ${signed}`)).err).toContain(
    `rolled back from ${unsigned}\n`,
  );
});

test("neither a rule that is not enforced nor a removed signature's tag needs --force", async () => {
  for (const name of ["first", "second"]) await push("warned", name);
  const tag = (await push("gated/web", "signed")).replace(":", "-");
  await cluster.type(`rm gated/web:${tag}.sig`);

  expect((await cluster.type("rollback warned:live")).exitCode).toBe(0);
  expect((await cluster.type(`rollback gated/web:${tag}.sig`)).exitCode).toBe(0);
  expect(await cluster.pull(eu, "gated/web:live")).toBe("pulled");
});

test("a rollback keeps a push that its user has not seen, and succeeds if its target is set already", async () => {
  const [good, bad, fix] = [await push("raced", "good"), await push("raced", "bad"), await push("raced", "fix")];

  expect(await post("raced", good, { "if-match": `"${bad}"` })).toBe(412);
  expect(await post("raced", good, { "if-none-match": "*" })).toBe(412);
  expect(await live("raced")).toBe(fix);
  for (const _ of ["first", "repeated"]) expect(await post("raced", good, { "if-match": `"${fix}"` })).toBe(200);
  expect(await live("raced")).toBe(good);
});

test.for(["rollback", "tag", "push"])(
  "after a move back by %s, a rollback at any node needs its target",
  async (how) => {
    const repo = `again-${how}`;
    const [good, bad] = [await push(repo, "good"), await push(repo, "bad")];
    if (how === "push") await push(repo, "good");
    else await cluster.type(how === "tag" ? `tag ${repo}@${good} live` : `rollback ${repo}:live`);

    for (const route of ["rollback", "rollback-plan"]) {
      const answer = await us.client.post(`/api/v1/repositories/${repo}/tags/live/${route}`, { body: "{}" });
      expect(answer.status).toBe(409);
    }
    expect(await cluster.type(`rollback ${repo}:live --force`)).toMatchObject({
      exitCode: 5,
      out: "",
      err: expect.stringMatching(new RegExp(`^WHEN.*${bad.slice(0, 19)}.*already went back.*--to`, "s")),
    });
    expect(await live(repo)).toBe(good);
    expect((await cluster.type(`rollback ${repo}:live --to ${bad}`)).exitCode).toBe(0);
    expect(await live(repo)).toBe(bad);
  },
);

test("so does one after a rollback to an image that the tag never had, but not to the one that it has", async () => {
  const older = await push("jump", "older", eu, "v1");
  const [good, bad] = [await push("jump", "good"), await push("jump", "bad")];
  expect(await post("jump", bad)).toBe(200);
  expect((await cluster.type("rollback jump:live")).exitCode).toBe(0);
  expect(await live("jump")).toBe(good);
  const worse = await push("jump", "worse");

  expect((await cluster.type("rollback jump:live --to v1")).exitCode).toBe(0);
  await push("jump", "older");

  expect(await post("jump", undefined)).toBe(409);
  expect(await cluster.type("rollback jump:live")).toMatchObject({
    exitCode: 5,
    err: expect.stringMatching(new RegExp(`anonymous +${worse.slice(0, 19)} +${older.slice(0, 19)}`)),
  });
});

test("a rollback is refused while a layer is only on a node that is down, unless it is forced", async () => {
  const [far] = [await push("lazy", "far", us), await push("reachable", "far", us)];
  await cluster.type("verify");
  for (const repo of ["lazy", "reachable"]) await push(repo, "near");
  expect((await cluster.type("rollback reachable:live")).exitCode).toBe(0);
  await us.stop();

  const refused = await cluster.type("rollback lazy:live");

  expect(refused).toMatchObject({ exitCode: 5, err: expect.stringMatching(/no node that can be reached.*--force/s) });
  expect(await cluster.pull(eu, "lazy:live")).toBe("pulled");
  expect(await cluster.type("rollback lazy:live --force")).toMatchObject({
    exitCode: 0,
    err: expect.stringContaining("pulls of lazy:live fail"),
  });
  expect(await live("lazy")).toBe(far);
});

test("the plan of a rollback has its obstacle or its refusal, and changes nothing", async () => {
  const [unsigned, signed] = [await push("gated/planned", "unsigned"), await push("gated/planned", "signed")];
  const plan = async (to: string, seen: string) =>
    await eu.client.post("/api/v1/repositories/gated/planned/tags/live/rollback-plan", {
      headers: ifUnchanged(seen),
      body: JSON.stringify({ to }),
    });

  expect(jsonOf(await plan(unsigned, signed))).toEqual({
    from: signed,
    to: unsigned,
    obstacle: expect.stringContaining("blocked by the security policy"),
  });
  expect(jsonOf(await plan(signed, signed))).toEqual({ from: signed, to: signed });
  expect((await plan(unsigned, unsigned)).status).toBe(412);
  expect((await plan(layer("no manifest").digest, signed)).status).toBe(404);
  expect((await cluster.type("digest gated/planned:live")).out).toContain(signed);
});

test("an undo that does not say what it undoes is refused, and restores nothing", async () => {
  const digest = await push("undone", "image");
  await cluster.type("rm undone:live");
  const bodies = [{ digest }, { tags: [] }, { reference: digest, digest }, { reference: "live", tags: ["live"] }];

  for (const body of bodies) {
    const reply = await eu.client.post("/api/v1/repositories/undone/undelete", { body: JSON.stringify(body) });
    expect(reply.status).toBe(400);
  }
  expect((await cluster.type("tags undone")).out).toBe("");
});
