import { describe, expect } from "vitest";
import { jsonOf, refusalOf, tally } from "../support/clients/registry-client.ts";
import { digestOf, EMPTY, image, index, layer, noise } from "../support/fixtures/oci-fixtures.ts";
import { test } from "./registry.ts";

const ABSENT_DIGEST = digestOf("nobody pushed this");
const MANIFEST_UNKNOWN = { status: 404, codes: ["MANIFEST_UNKNOWN"] };
const BLOB_UNKNOWN = { status: 404, codes: ["BLOB_UNKNOWN"] };

describe("deleting a tag", () => {
  test("leaves its manifest available by digest (distribution-spec end-9)", async ({ client, repo }) => {
    const pushed = image({});
    await client.pushManifest(repo, "v1", pushed, [EMPTY]);

    const reply = await client.delete(`/v2/${repo}/manifests/v1`);

    expect([reply.status, reply.headers["content-length"]]).toEqual([202, "0"]);
    expect(refusalOf(await client.getManifest(repo, "v1"))).toEqual(MANIFEST_UNKNOWN);
    expect((await client.head(`/v2/${repo}/manifests/v1`)).status).toBe(404);
    expect((await client.getManifest(repo, pushed.digest)).body).toEqual(pushed.bytes);
    expect(jsonOf(await client.get(`/v2/${repo}/tags/list`))).toEqual({ name: repo, tags: [] });
  });

  test("leaves the other tags of the manifest (distribution-spec end-9)", async ({ client, repo }) => {
    await client.pushManifest(repo, "v1", image({}), [EMPTY]);
    await client.pushManifest(repo, "v2", image({}));

    await client.delete(`/v2/${repo}/manifests/v1`);

    expect(jsonOf(await client.get(`/v2/${repo}/tags/list`))).toEqual({ name: repo, tags: ["v2"] });
  });

  test("that does not exist, or no longer exists, is 404", async ({ client, repo }) => {
    await client.pushManifest(repo, "v1", image({}), [EMPTY]);
    await client.delete(`/v2/${repo}/manifests/v1`);

    expect(refusalOf(await client.delete(`/v2/${repo}/manifests/v1`))).toEqual(MANIFEST_UNKNOWN);
    expect(refusalOf(await client.delete(`/v2/${repo}/manifests/v2`))).toEqual(MANIFEST_UNKNOWN);
    expect(refusalOf(await client.delete("/v2/nobody/made/this/manifests/v1"))).toEqual(MANIFEST_UNKNOWN);
  });

  test("may use If-Match, so that a later push by another client is not deleted (distribution-spec end-9)", async ({
    client,
    repo,
  }) => {
    const [seen, later] = [image({}), image({ fields: { annotations: { pushed: "later" } } })] as const;
    await client.pushManifest(repo, "v1", seen, [EMPTY]);
    await client.pushManifest(repo, "v1", later);
    const path = `/v2/${repo}/manifests/v1`;

    const late = await client.delete(path, { "If-Match": `"${seen.digest}"` });
    const kept = await client.getManifest(repo, "v1");
    const unknown = await client.delete(`/v2/${repo}/manifests/v2`, { "If-Match": `"${seen.digest}"` });
    const deleted = await client.delete(path, { "If-Match": `"${later.digest}"` });

    expect(refusalOf(late)).toEqual({ status: 412, codes: ["DENIED"] });
    expect(kept.body).toEqual(later.bytes);
    expect([unknown.status, deleted.status]).toEqual([404, 202]);
  });

  test("can be undone by pushing it again (distribution-spec end-9)", async ({ client, repo }) => {
    await client.pushManifest(repo, "v1", image({}), [EMPTY]);
    await client.delete(`/v2/${repo}/manifests/v1`);

    await client.pushManifest(repo, "v1", image({}));

    expect((await client.getManifest(repo, "v1")).status).toBe(200);
  });
});

describe("deleting a manifest", () => {
  test("deletes every tag that names it (distribution-spec end-9)", async ({ client, repo }) => {
    const doomed = image({ fields: { annotations: { fate: "doomed" } } });
    const kept = image({ fields: { annotations: { fate: "kept" } } });
    await client.pushManifest(repo, "v1", doomed, [EMPTY]);
    await client.pushManifest(repo, "v2", doomed);
    await client.pushManifest(repo, "v3", kept);

    const reply = await client.delete(`/v2/${repo}/manifests/${doomed.digest}`);

    expect(reply.status).toBe(202);
    for (const reference of ["v1", "v2", doomed.digest]) {
      expect(refusalOf(await client.getManifest(repo, reference))).toEqual(MANIFEST_UNKNOWN);
    }
    expect(jsonOf(await client.get(`/v2/${repo}/tags/list`))).toEqual({ name: repo, tags: ["v3"] });
    expect((await client.getManifest(repo, kept.digest)).status).toBe(200);
  });

  test("is possible while an index names it; a second time it is 404", async ({ client, repo }) => {
    const child = image({});
    await client.pushManifest(repo, child.digest, child, [EMPTY]);
    await client.pushManifest(repo, "app", index([child]));

    const first = await client.delete(`/v2/${repo}/manifests/${child.digest}`);
    const second = await client.delete(`/v2/${repo}/manifests/${child.digest}`);

    expect(first.status).toBe(202);
    expect(refusalOf(second)).toEqual(MANIFEST_UNKNOWN);
    expect((await client.getManifest(repo, child.digest)).status).toBe(404);
    expect((await client.getManifest(repo, "app")).body).toEqual(index([child]).bytes);
  });

  test("under one digest algorithm leaves it available under the other", async ({ client, repo }) => {
    const pushed = image({});
    const long = digestOf(pushed.bytes, "sha512");
    await client.pushManifest(repo, pushed.digest, pushed, [EMPTY]);
    await client.pushManifest(repo, long, pushed);

    await client.delete(`/v2/${repo}/manifests/${long}`);

    expect((await client.getManifest(repo, long)).status).toBe(404);
    expect((await client.getManifest(repo, pushed.digest)).status).toBe(200);
  });

  test("leaves it in other repositories (distribution-spec end-9)", async ({ client, repo }) => {
    const pushed = image({});
    for (const name of [`${repo}/one`, `${repo}/two`]) await client.pushManifest(name, "v1", pushed, [EMPTY]);

    await client.delete(`/v2/${repo}/one/manifests/${pushed.digest}`);

    expect((await client.getManifest(`${repo}/one`, "v1")).status).toBe(404);
    expect((await client.getManifest(`${repo}/two`, "v1")).body).toEqual(pushed.bytes);
  });

  test.for(["sha256:baddigest", ".bad", `md5:${"a".repeat(32)}`])(
    "by the invalid reference %s is a client error",
    async (reference, { client, repo }) => {
      const reply = await client.delete(`/v2/${repo}/manifests/${reference}`);

      expect([400, 404]).toContain(reply.status);
      expect(reply.headers["content-type"]).toBe("application/json");
    },
  );
});

describe("deleting a blob", () => {
  test("removes it from the repository at once (distribution-spec end-10)", async ({ client, repo }) => {
    const digest = await client.pushBlob(repo, noise(200, "doomed"));

    const reply = await client.delete(`/v2/${repo}/blobs/${digest}`);

    expect([reply.status, reply.headers["content-length"]]).toEqual([202, "0"]);
    expect((await client.head(`/v2/${repo}/blobs/${digest}`)).status).toBe(404);
    expect(refusalOf(await client.getBlob(repo, digest))).toEqual(BLOB_UNKNOWN);
  });

  test("that does not exist, or no longer exists, is 404 (distribution-spec end-10)", async ({ client, repo }) => {
    const digest = await client.pushBlob(repo, noise(200, "doomed twice"));
    await client.delete(`/v2/${repo}/blobs/${digest}`);

    expect(refusalOf(await client.delete(`/v2/${repo}/blobs/${digest}`))).toEqual(BLOB_UNKNOWN);
    expect(refusalOf(await client.delete(`/v2/${repo}/blobs/${ABSENT_DIGEST}`))).toEqual(BLOB_UNKNOWN);
    expect(refusalOf(await client.delete(`/v2/nobody/made/this/blobs/${digest}`))).toEqual(BLOB_UNKNOWN);
  });

  test("is possible while a manifest names it; other repositories keep it, and pushing it restores it", async ({
    client,
    repo,
  }) => {
    const part = layer("deleted while named");
    const pushed = image({ config: part, layers: [part] });
    for (const name of [`${repo}/one`, `${repo}/two`]) await client.pushManifest(name, "v1", pushed, [part]);

    const reply = await client.delete(`/v2/${repo}/one/blobs/${part.digest}`);
    const gone = await client.getBlob(`${repo}/one`, part.digest);
    const other = await client.getBlob(`${repo}/two`, part.digest);
    await client.pushBlob(`${repo}/one`, part.bytes);
    const back = await client.getBlob(`${repo}/one`, part.digest);

    expect([reply.status, gone.status, other.status, back.status]).toEqual([202, 404, 200, 200]);
    expect(back.body).toEqual(part.bytes);
  });

  test("is undone by an upload or a mount, whose answer names that write", async ({ client, repo }) => {
    const bytes = noise(200, "back again");
    const digest = await client.pushBlob(`${repo}/source`, bytes);
    const uploads = `/v2/${repo}/blobs/uploads/`;
    const first = await client.post(`${uploads}?digest=${digest}`, { body: bytes });

    await client.delete(`/v2/${repo}/blobs/${digest}`);
    const uploaded = await client.finishUpload(await client.startUpload(repo), digest, { body: bytes });
    await client.delete(`/v2/${repo}/blobs/${digest}`);
    const mounted = await client.post(`${uploads}?mount=${digest}&from=${repo}/source`);

    expect([first, uploaded, mounted].map(({ status, headers }) => [status, "meridian-version" in headers])).toEqual([
      [201, false],
      [201, true],
      [201, true],
    ]);
  });

  test("prevents new manifests from naming it until it is pushed again", async ({ client, repo }) => {
    const part = layer("deleted before it was named");
    await client.pushBlob(repo, part.bytes);
    await client.delete(`/v2/${repo}/blobs/${part.digest}`);

    const refused = await client.putManifest(repo, "v1", image({ config: part }));
    await client.pushBlob(repo, part.bytes);
    const taken = await client.putManifest(repo, "v1", image({ config: part }));

    expect(refusalOf(refused)).toEqual({ status: 400, codes: ["MANIFEST_BLOB_UNKNOWN"] });
    expect(taken.status).toBe(201);
  });

  test("under one digest algorithm leaves it available under the other", async ({ client, repo }) => {
    const bytes = noise(200, "two names");
    const short = await client.pushBlob(repo, bytes);
    const long = await client.pushBlob(repo, bytes, "sha512");

    await client.delete(`/v2/${repo}/blobs/${short}`);

    expect((await client.getBlob(repo, short)).status).toBe(404);
    expect((await client.getBlob(repo, long)).body).toEqual(bytes);
  });

  test("succeeds for one of several concurrent requests to a node", async ({ node: { client }, repo }) => {
    const digest = await client.pushBlob(repo, noise(200, "deleted by many"));

    const replies = await Promise.all(
      Array.from({ length: 6 }, async () => await client.delete(`/v2/${repo}/blobs/${digest}`)),
    );

    expect(tally(replies)).toEqual({ 202: 1, 404: 5 });
  });
});
