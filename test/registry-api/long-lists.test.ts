/** Lists beyond the limits of a page. They run at one node only: three in one thread are too slow for so many pushes. */
import { describe, expect } from "vitest";
import { PAGE_ENTRIES_MAX, REFERRERS_PAGE_BYTES_MAX } from "../../shared/limits.ts";
import { jsonOf, nextPageOf, type RegistryClient, type Reply } from "../support/clients/registry-client.ts";
import { artifact, EMPTY, image } from "../support/fixtures/oci-fixtures.ts";
import { test } from "./registry.ts";

const SUBJECT = image({});
const SBOM = "application/vnd.example.sbom+json";

/** Follows the links from `path` on, and returns all pages, at most twenty. */
async function pagesOf(client: RegistryClient, path: string): Promise<readonly Reply[]> {
  const pages: Reply[] = [];
  for (let next: string | undefined = path; next !== undefined && pages.length < 20;) {
    const page: Reply = await client.get(next);
    pages.push(page);
    next = nextPageOf(page);
  }
  return pages;
}

function digestsIn({ body }: Reply): readonly string[] {
  const { manifests }: { manifests: readonly { digest: string }[] } = JSON.parse(body.toString());
  return manifests.map(({ digest }) => digest);
}

test("a page of tags is limited to the largest allowed size, with a link to the next", async ({ client, repo }) => {
  const tags = Array.from({ length: PAGE_ENTRIES_MAX + 1 }, (_, at) => `t${String(at).padStart(5, "0")}`);
  await client.pushBlob(repo, EMPTY.bytes);
  await Promise.all(tags.map(async (tag) => await client.pushManifest(repo, tag, SUBJECT)));

  for (const n of ["1000000000", "2147483648"]) {
    expect((await pagesOf(client, `/v2/${repo}/tags/list?n=${n}`)).map((page) => jsonOf(page))).toEqual([
      { name: repo, tags: tags.slice(0, PAGE_ENTRIES_MAX) },
      { name: repo, tags: tags.slice(PAGE_ENTRIES_MAX) },
    ]);
  }
});

describe("a long list of referrers", () => {
  test("is split into pages small enough for clients, and nothing is lost between them", async ({ client, repo }) => {
    const note = "n".repeat(900_000);
    const referrers = Array.from({ length: 10 }, (_, at) => artifact(SUBJECT, SBOM, { note: `${note}${at}` }));
    await client.pushBlob(repo, EMPTY.bytes);
    for (const referrer of referrers) await client.pushManifest(repo, referrer.digest, referrer);

    const pages = await pagesOf(
      client,
      `/v2/${repo}/referrers/${SUBJECT.digest}?artifactType=${encodeURIComponent(SBOM)}`,
    );

    expect(pages.flatMap(digestsIn)).toEqual(referrers.map(({ digest }) => digest).toSorted());
    expect(pages.length).toBeGreaterThan(1);
    expect(Math.max(...pages.map(({ body }) => body.length))).toBeLessThanOrEqual(REFERRERS_PAGE_BYTES_MAX);
    expect(new Set(pages.map(({ headers }) => headers["oci-filters-applied"]))).toEqual(new Set(["artifactType"]));
  });

  test("is one page while it fits, because some clients read only the first (distribution-spec end-12a)", async ({
    client,
    repo,
  }) => {
    const referrers = Array.from({ length: PAGE_ENTRIES_MAX + 1 }, (_, at) =>
      artifact(SUBJECT, SBOM, { number: String(at) }),
    );
    await client.pushBlob(repo, EMPTY.bytes);
    await Promise.all(referrers.map(async (referrer) => await client.pushManifest(repo, referrer.digest, referrer)));

    const reply = await client.get(`/v2/${repo}/referrers/${SUBJECT.digest}`);

    expect(digestsIn(reply)).toEqual(referrers.map(({ digest }) => digest).toSorted());
    expect(reply.headers["link"]).toBeUndefined();
  });
});
