/** What the console's lists of repositories, tags and untagged images ask of two regions. */
import { Parse } from "typebox/schema";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { AuditLogSchema } from "../../../shared/api/accounts.ts";
import { type CatalogJson, CatalogSchema } from "../../../shared/api/catalog.ts";
import { UntaggedImagesSchema } from "../../../shared/api/images.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { eventually } from "../../support/eventually.ts";
import { artifact, type Content, EMPTY, image, index, layer } from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { type AccountClient, type SecuredNode, startSecuredNode } from "./secured-node.ts";

const PATIENTLY = { timeout: 60_000 };
const BUNDLE = "application/vnd.dev.sigstore.bundle.v0.3+json";

const stack = new AsyncDisposableStack();
let eu: SecuredNode;
let ap: SecuredNode;
let reader: AccountClient;

/** Images with the same `layerBytes` share their layer. */
async function push(name: string, layerBytes = 100): Promise<Content> {
  const [repo = "", tag = ""] = name.split(":");
  const blob = layer("shared", layerBytes);
  const pushed = image({ config: EMPTY, layers: [blob], fields: { annotations: { name } } });
  await eu.admin.pushManifest(repo, tag === "" ? pushed.digest : tag, pushed, [EMPTY, blob]);
  return pushed;
}

beforeAll(async () => {
  eu = stack.use(await startSecuredNode());
  ap = stack.use(await startSecuredNode({ seed: eu }));
  reader = await eu.robot("reader", "pull team/a*", "pull team/b*", "pull team", "pull solo/**");
});
afterAll(async () => await stack.disposeAsync());

describe("the catalog", () => {
  const sizes = new Map<string, number>();

  async function catalog(query: string, client = reader): Promise<CatalogJson> {
    const ask = async () => Parse(CatalogSchema, jsonOf(await client.api("GET", `catalog?${query}`)));
    await eventually(async () => !(await ask()).isCounting, PATIENTLY.timeout);
    return await ask();
  }

  /** The names of all pages, with a bar between two pages. */
  async function pagesOf(query: string, last = ""): Promise<string> {
    const { entries, next } = await catalog(`n=2&${query}&last=${last}`);
    return entries.map(({ name }) => name).join(" ") + (next === undefined ? "" : ` | ${await pagesOf(query, next)}`);
  }

  beforeAll(async () => {
    const layers = { "team/big": 9_000, "solo/app": 3_000, team: 1_000, "team/app": 2_000, "team/secret": 50_000 };
    for (const [repo, layerBytes] of Object.entries(layers)) {
      const beforeMs = Date.now();
      await eventually(async () => Date.now() > beforeMs + 1);
      sizes.set(repo, (await push(`${repo}:v1`, layerBytes)).bytes.length + layerBytes + EMPTY.bytes.length);
    }
  });

  test("sums up a first part, without a trace of what the caller may not pull", async () => {
    const size = (...names: string[]): number => names.reduce((sum, name) => sum + (sizes.get(name) ?? 0), 0);
    const one = { tags: 1, manifests: 1, firstTags: ["v1"], lastPushed: expect.any(String) };
    const [app] = (await catalog("prefix=team/app")).entries;

    expect(await catalog("grouped=true")).toEqual({
      entries: [
        { name: "solo/app", ...one, sizeBytes: size("solo/app") },
        { name: "team", ...one, sizeBytes: size("team") },
        {
          name: "team/",
          tags: 2,
          manifests: 2,
          sizeBytes: size("team/app", "team/big"),
          lastPushed: app?.lastPushed,
          group: { repositories: 2, firstNames: ["team/app", "team/big"] },
        },
      ],
      total: { repositories: 4, sizeBytes: size("solo/app", "team", "team/app", "team/big") },
      isCounting: false,
    });
    expect((await catalog("prefix=team/", eu.admin)).total.repositories).toBe(3);
  });

  test("is sorted over all pages", async () => {
    expect(await pagesOf("sort=name")).toBe("solo/app team | team/app team/big");
    expect(await pagesOf("sort=-size")).toBe("team/big solo/app | team/app team");
    expect(await pagesOf("sort=-pushed")).toBe("team/app team | solo/app team/big");
    expect(await pagesOf("sort=size&grouped=true")).toBe("team solo/app | team/");
    expect(await pagesOf("sort=-name&text=APP")).toBe("team/app solo/app");
  });

  test("shows a pull in another region, but none of a hidden repository", async () => {
    const inAp = ap.as((await eu.robot("puller", "pull **")).authorization);
    for (const repo of ["solo/app", "team/secret"]) {
      await eventually(async () => (await inAp.getManifest(repo, "v1")).status === 200, PATIENTLY.timeout);
    }
    const pulled = async (client: AccountClient) =>
      (await catalog("grouped=true&sort=-pulled", client)).entries.flatMap((one) =>
        "lastPulled" in one ? one.name : [],
      );

    await expect.poll(async () => (await pulled(eu.admin)).toSorted(), PATIENTLY).toEqual(["solo/app", "team/"]);
    expect(await pulled(reader)).toEqual(["solo/app"]);
    expect(await pagesOf("sort=-pulled")).toMatch(/^solo\/app /);
  });

  test("follows a push and a delete, and counts a shared layer once", async () => {
    const size = async () => (await catalog("prefix=solo/")).total.sizeBytes;
    const before = sizes.get("solo/app") ?? 0;

    const second = await push("solo/app:v2", 3_000);
    await expect.poll(size, PATIENTLY).toBe(before + second.bytes.length);
    await eu.admin.delete(`/v2/solo/app/manifests/${second.digest}`);
    await expect.poll(size, PATIENTLY).toBe(before);
  });

  test.each(["sort=tags", "last=team", "grouped=yes"])("refuses %s", async (query) => {
    expect((await reader.api("GET", `catalog?${query}`)).status).toBe(400);
  });
});

describe("the images of a repository", () => {
  const ask = async (path: string): Promise<unknown> => jsonOf(await eu.admin.api("GET", `repositories/${path}`));
  const remove = async (repo: string, images: object[], client = eu.admin) =>
    await client.api("POST", `repositories/${repo}/deletes`, { images });

  beforeAll(async () => {
    await eu.admin.api("PUT", "policies", { text: 'immutable: [{ match: "**", tags: "release-*" }]' });
  });

  test("are marked as immutable, and as signed unless only an attestation is attached", async () => {
    const [signed, attested] = [await push("marks:release-1"), await push("marks:attested")];
    await eu.admin.pushManifest("marks", signatureTag(signed.digest), ...new Signer().sign(signed.digest));
    const annotations = { "dev.sigstore.bundle.predicateType": "https://slsa.dev/provenance/v1" };
    const attestation = artifact(attested, BUNDLE, annotations);
    await eu.admin.pushManifest("marks", attestation.digest, attestation, [EMPTY]);

    expect(await ask("marks/images?n=2")).toMatchObject({
      images: [
        { tag: "attested", isImmutable: false, hasSignature: false },
        { tag: "release-1", isImmutable: true, hasSignature: true },
      ],
    });
  });

  test("that have no tag are listed newest first, without platforms and attachments", async () => {
    const [replaced, child] = [await push("bare:v1"), await push("bare")];
    await eu.admin.pushManifest("bare", "v1", index([child]));
    const sbom = artifact(replaced, "application/spdx+json");
    await eu.admin.pushManifest("bare", sbom.digest, sbom, [EMPTY]);
    const newest = await push("bare", 200);

    const first = Parse(UntaggedImagesSchema, await ask("bare/untagged?n=1"));
    const second = Parse(UntaggedImagesSchema, await ask(`bare/untagged?n=1&last=${first.next}`));

    expect([...first.images, ...second.images].map(({ digest }) => digest)).toEqual([newest.digest, replaced.digest]);
    expect(second.next).toBeUndefined();
    expect((await reader.api("GET", "repositories/bare/untagged")).status).toBe(403);
  });

  test("are deleted several at once, except for those that are protected or have changed", async () => {
    const tags = await Array.fromAsync(["a", "release-1", "moved", "b"], async (tag) => ({
      tag,
      digest: (await push(`several:${tag}`)).digest,
    }));
    const [bare, child, tagged] = [await push("several"), await push("several", 200), await push("several:late")];
    await push("several:moved", 300);
    const list = index([child]);
    await eu.admin.pushManifest("several", "list", list);

    const images = [
      ...tags,
      { tag: "gone", digest: bare.digest },
      ...[bare, child, tagged].map(({ digest }) => ({ digest })),
    ];

    expect(jsonOf(await remove("several", images))).toEqual({
      deleted: ["a", "b", bare.digest],
      refused: [
        { reference: "release-1", reason: expect.stringContaining("is immutable by") },
        { reference: "moved", reason: "it has moved to another image meanwhile" },
        { reference: "gone", reason: "it is no longer there" },
        { reference: child.digest, reason: `it is a part of the index ${list.digest}` },
        { reference: tagged.digest, reason: "it has a tag now" },
      ],
    });
    expect(jsonOf(await eu.admin.get("/v2/several/tags/list"))).toEqual({
      name: "several",
      tags: ["late", "list", "moved", "release-1"],
    });
  });

  test("stay if the caller may not delete, or if one of the request is malformed", async () => {
    const kept = { tag: "kept", digest: (await push("team/app:kept")).digest };

    expect((await remove("team/app", [kept], reader)).status).toBe(403);
    expect((await remove("team/app", [kept, { digest: "latest" }])).status).toBe(400);
    expect((await eu.admin.getManifest("team/app", "kept")).status).toBe(200);
  });
});

describe("the audit log", () => {
  const audit = async (query: string) => Parse(AuditLogSchema, jsonOf(await eu.admin.api("GET", `audit?${query}`)));
  const actionsOf = async (query: string) => (await audit(query)).entries.map(({ action }) => action);

  test("is filtered by person, action and time before it is cut into pages", async () => {
    const lead = await eu.robot("lead", "admin team/**");
    await lead.access("grant reader push team/app");
    const beforeMs = Date.parse((await audit("n=1")).entries[0]?.at ?? "");
    await eventually(async () => Date.now() > beforeMs + 1);
    await lead.access("revoke reader push team/app");
    const at = (await audit("n=1")).entries[0]?.at;
    for (const count of [1, 2, 3]) await eu.admin.access(`grant lead pull later/${count}`);
    const first = await audit("actor=LEAD&n=1");

    expect(first.entries).toMatchObject([{ action: "access.revoke" }]);
    expect(await audit(`actor=lead&n=1&last=${first.next}`)).toEqual({
      entries: [expect.objectContaining({ actor: "lead", action: "access.grant" })],
    });
    expect(await actionsOf("action=robot&n=2")).toEqual(["robot.add", "robot.add"]);
    expect(await actionsOf("action=access.revoke")).toEqual(["access.revoke"]);
    expect(await actionsOf(`actor=lead&since=${at}`)).toEqual(["access.revoke"]);
    expect(await actionsOf(`actor=lead&until=${at}`)).toEqual(["access.grant"]);
    for (const query of ["actor=lea", "action=rob", "until=2001-01-01", "since=2999-01-01"]) {
      expect(await actionsOf(query)).toEqual([]);
    }
  });

  test.each(["since=yesterday", "until=2026-03-01T14:30", "since=2026-13-01"])("refuses %s", async (query) => {
    expect((await eu.admin.api("GET", `audit?${query}`)).status).toBe(400);
  });
});
