import { describe, expect } from "vitest";

import { isRecord, jsonOf, nextPageOf, type RegistryClient, refusalOf } from "../support/clients/registry-client.ts";
import { EMPTY, image } from "../support/fixtures/oci-fixtures.ts";
import { test } from "./registry.ts";

async function pushTags(client: RegistryClient, repo: string, tags: readonly string[]): Promise<void> {
  const pushed = image({});
  await client.pushBlob(repo, EMPTY.bytes);
  await Promise.all(tags.map(async (tag) => await client.pushManifest(repo, tag, pushed)));
}

async function tagsOf(client: RegistryClient, path: string): Promise<unknown> {
  const document = jsonOf(await client.get(path));
  return isRecord(document) ? document["tags"] : undefined;
}

/** Follows the links from `path` on, and returns all pages, at most ten. */
async function pagesOf(client: RegistryClient, path: string): Promise<readonly unknown[]> {
  const pages: unknown[] = [];
  for (let next: string | undefined = path; next !== undefined && pages.length < 10;) {
    const reply = await client.get(next);
    const document = jsonOf(reply);
    pages.push(isRecord(document) ? document["tags"] : undefined);
    next = nextPageOf(reply);
  }
  return pages;
}

describe("a read of a tag", () => {
  test("reports how stale its answer may be, unlike a read by digest, which is never stale", async ({
    alone: client,
    repo,
  }) => {
    await pushTags(client, repo, ["v1"]);

    const byTag = await client.get(`/v2/${repo}/manifests/v1`);
    const byDigest = await client.get(`/v2/${repo}/manifests/${byTag.headers["docker-content-digest"]}`);

    expect(byTag.headers).toMatchObject({ "meridian-staleness-ms": "0" });
    expect(byTag.headers["warning"]).toBeUndefined();
    expect(byDigest.headers["meridian-staleness-ms"]).toBeUndefined();
  });
});

describe("the tags of a repository", () => {
  test("are listed with its name, in JSON (distribution-spec end-8a)", async ({ client, repo }) => {
    await pushTags(client, repo, ["v1"]);

    const reply = await client.get(`/v2/${repo}/tags/list`);

    expect(reply.status).toBe(200);
    expect(reply.headers["content-type"]).toBe("application/json");
    expect(jsonOf(reply)).toEqual({ name: repo, tags: ["v1"] });
    expect(reply.headers["link"]).toBeUndefined();
  });

  test("that does not exist are 404 NAME_UNKNOWN", async ({ client }) => {
    const reply = await client.get("/v2/nobody/made/this/tags/list");

    expect(refusalOf(reply)).toEqual({ status: 404, codes: ["NAME_UNKNOWN"] });
  });

  test("are an empty list, never null, when only digests were pushed or the last tag was deleted", async ({
    client,
    repo,
  }) => {
    const pushed = image({});
    await client.pushManifest(repo, pushed.digest, pushed, [EMPTY]);
    const untagged = jsonOf(await client.get(`/v2/${repo}/tags/list`));
    await client.pushManifest(repo, "v1", pushed);
    await client.delete(`/v2/${repo}/manifests/v1`);

    expect(untagged).toEqual({ name: repo, tags: [] });
    expect(jsonOf(await client.get(`/v2/${repo}/tags/list`))).toEqual({ name: repo, tags: [] });
  });

  test("are sorted in byte order; last is exclusive and need not exist", async ({ client, repo }) => {
    await pushTags(client, repo, ["B", "a", "A", "b", "1", "_"]);

    expect(await tagsOf(client, `/v2/${repo}/tags/list`)).toEqual(["1", "A", "B", "_", "a", "b"]);
    expect(await tagsOf(client, `/v2/${repo}/tags/list?last=A`)).toEqual(["B", "_", "a", "b"]);
    expect(await tagsOf(client, `/v2/${repo}/tags/list?last=AA`)).toEqual(["B", "_", "a", "b"]);
    expect(await tagsOf(client, `/v2/${repo}/tags/list?last=zzz`)).toEqual([]);
  });

  test("include the fallback tags of referrers", async ({ client, repo }) => {
    const fallback = `sha256-${"a".repeat(64)}`;
    await pushTags(client, repo, [fallback, `${fallback}.sig`, "v1"]);

    expect(await tagsOf(client, `/v2/${repo}/tags/list`)).toEqual([fallback, `${fallback}.sig`, "v1"]);
  });
});

describe("a page of tags", () => {
  test("links to the next, and the last one has no link, even when it is exactly full (distribution-spec end-8b)", async ({
    client,
    repo,
  }) => {
    await pushTags(client, repo, ["a", "b", "c", "d"]);

    expect(await pagesOf(client, `/v2/${repo}/tags/list?n=2`)).toEqual([
      ["a", "b"],
      ["c", "d"],
    ]);
    expect(await pagesOf(client, `/v2/${repo}/tags/list?n=3`)).toEqual([["a", "b", "c"], ["d"]]);
    expect(await pagesOf(client, `/v2/${repo}/tags/list?n=4`)).toEqual([["a", "b", "c", "d"]]);
  });

  test("of size 0 is empty and has no link (distribution-spec end-8b)", async ({ client, repo }) => {
    await pushTags(client, repo, ["a"]);

    const reply = await client.get(`/v2/${repo}/tags/list?n=0`);

    expect(jsonOf(reply)).toEqual({ name: repo, tags: [] });
    expect(reply.headers["link"]).toBeUndefined();
  });

  test("links to the next by a path with the page size and its last tag (distribution-spec end-8b)", async ({
    client,
    repo,
  }) => {
    await pushTags(client, repo, ["a", "b"]);

    const reply = await client.get(`/v2/${repo}/tags/list?n=1`);

    expect(reply.headers["link"]).toBe(`</v2/${repo}/tags/list?n=1&last=a>; rel="next"`);
  });

  test.for(["-1", "abc", "1;2", "NaN", "1.5", "0x10", "99999999999999999999"])(
    "cannot have the size %s: that is 400, not a server error",
    async (n, { client, repo }) => {
      await pushTags(client, repo, ["a"]);

      const reply = await client.get(`/v2/${repo}/tags/list?n=${n}`);

      expect(refusalOf(reply)).toEqual({ status: 400, codes: ["UNSUPPORTED"] });
    },
  );

  test.for(["%2B", "%25", "%00", "%zz", "a%20b", "%C3%B6", "a+b"])(
    "may start after a string that is not a tag, however it is encoded: last=%s",
    async (last, { client, repo }) => {
      await pushTags(client, repo, ["z"]);

      const reply = await client.get(`/v2/${repo}/tags/list?n=5&last=${last}`);

      expect([200, 400]).toContain(reply.status);
    },
  );

  test("never repeats a tag of an earlier page while tags come and go", async ({ client, repo }) => {
    await pushTags(client, repo, ["a", "c", "e", "g"]);
    const first = await client.get(`/v2/${repo}/tags/list?n=2`);

    await client.delete(`/v2/${repo}/manifests/c`);
    await client.pushManifest(repo, "b", image({}));
    await client.pushManifest(repo, "f", image({}));

    const rest = await pagesOf(client, nextPageOf(first) ?? "");
    expect(jsonOf(first)).toEqual({ name: repo, tags: ["a", "c"] });
    expect(rest).toEqual([["e", "f"], ["g"]]);
  });
});
