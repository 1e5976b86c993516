import { describe, expect } from "vitest";

import { OCI_IMAGE_INDEX } from "../../shared/oci/media-types.ts";
import {
  headersOf,
  isRecord,
  jsonOf,
  nextPageOf,
  type RegistryClient,
  type Reply,
  refusalOf,
} from "../support/clients/registry-client.ts";
import {
  artifact,
  type Content,
  config,
  descriptorOf,
  digestOf,
  EMPTY,
  EMPTY_TYPE,
  image,
  index,
} from "../support/fixtures/oci-fixtures.ts";
import { test } from "./registry.ts";

const ZERO_DIGEST = `sha256:${"0".repeat(64)}`;
const SUBJECT = image({ fields: { annotations: { role: "subject" } } });
const SBOM = "application/vnd.example.sbom+json";
const SIGNATURE = "application/vnd.dev.sigstore.bundle.v0.3+json";

function listOf(manifests: readonly unknown[]): unknown {
  return { schemaVersion: 2, mediaType: OCI_IMAGE_INDEX, manifests };
}

/** Returns a referrer as the list of its subject shows it. */
function shownAs(referrer: Content, more: Readonly<Record<string, unknown>>): unknown {
  return { ...descriptorOf(referrer), ...more };
}

/** Digests of the list, in its order. */
function digestsIn(reply: Reply): readonly string[] {
  const document = jsonOf(reply);
  const manifests: unknown = isRecord(document) ? document["manifests"] : undefined;
  if (!Array.isArray(manifests)) throw new Error("not a list of referrers");
  return manifests.map((descriptor: unknown) => (isRecord(descriptor) ? String(descriptor["digest"]) : ""));
}

async function referrersOf(client: RegistryClient, repo: string, digest: string, query = ""): Promise<Reply> {
  return await client.get(`/v2/${repo}/referrers/${digest}${query}`);
}

describe("the referrers of a manifest", () => {
  test("are an empty index when there are none", async ({ client }) => {
    const reply = await referrersOf(client, "nobody/made/this", ZERO_DIGEST);

    expect(reply.status).toBe(200);
    expect(jsonOf(reply)).toEqual(listOf([]));
    expect(headersOf(reply, "content-type", "link", "oci-filters-applied", "content-length")).toEqual({
      "content-type": OCI_IMAGE_INDEX,
      link: undefined,
      "oci-filters-applied": undefined,
      "content-length": String(reply.body.length),
    });
  });

  test.for(["sha256:zz", "latest", `md5:${"a".repeat(32)}`, `sha256:${"A".repeat(64)}`])(
    "of the invalid digest %s are 400",
    async (digest, { client, repo }) => {
      const reply = await referrersOf(client, repo, digest);

      expect(refusalOf(reply)).toEqual({ status: 400, codes: ["DIGEST_INVALID"] });
    },
  );

  test("are listed with their type, their annotations and their size (distribution-spec end-12a)", async ({
    client,
    repo,
  }) => {
    await client.pushManifest(repo, "app", SUBJECT, [EMPTY]);
    const sbom = artifact(SUBJECT, SBOM, { "org.example.tool": "scanner" });
    await client.pushManifest(repo, sbom.digest, sbom);

    const reply = await referrersOf(client, repo, SUBJECT.digest);

    expect(reply.headers["content-type"]).toBe(OCI_IMAGE_INDEX);
    expect(jsonOf(reply)).toEqual(
      listOf([shownAs(sbom, { artifactType: SBOM, annotations: { "org.example.tool": "scanner" } })]),
    );
  });

  test("keep long annotations byte for byte (distribution-spec end-12a)", async ({ client, repo }) => {
    const annotations = { "org.example.note": "ß".repeat(10_000) };
    const sbom = artifact(SUBJECT, SBOM, annotations);
    await client.pushManifest(repo, sbom.digest, sbom, [EMPTY]);

    const reply = await referrersOf(client, repo, SUBJECT.digest, `?artifactType=${encodeURIComponent(SBOM)}`);

    expect(jsonOf(reply)).toEqual(listOf([shownAs(sbom, { artifactType: SBOM, annotations })]));
    expect(reply.headers["content-length"]).toBe(String(reply.body.length));
  });

  test("have the type of their config when an image has no artifactType, and none when an index has none (distribution-spec end-12a)", async ({
    client,
    repo,
  }) => {
    const settings = config("a referrer");
    await client.pushBlob(repo, settings.bytes);
    const subject = descriptorOf(SUBJECT);
    const plainImage = image({ config: settings, fields: { subject } });
    const plainIndex = index([], { fields: { subject } });
    const typedIndex = index([], { fields: { subject, artifactType: SBOM } });
    for (const referrer of [plainImage, plainIndex, typedIndex]) {
      await client.pushManifest(repo, referrer.digest, referrer);
    }

    const reply = await referrersOf(client, repo, SUBJECT.digest);

    const expected = [
      { digest: plainImage.digest, shown: shownAs(plainImage, { artifactType: settings.mediaType }) },
      { digest: plainIndex.digest, shown: shownAs(plainIndex, {}) },
      { digest: typedIndex.digest, shown: shownAs(typedIndex, { artifactType: SBOM }) },
    ].toSorted((left, right) => (left.digest < right.digest ? -1 : 1));
    expect(jsonOf(reply)).toEqual(listOf(expected.map(({ shown }) => shown)));
  });

  test("may be pushed before their subject (distribution-spec end-7a)", async ({ client, repo }) => {
    const early = artifact(SUBJECT, SIGNATURE);
    await client.pushManifest(repo, early.digest, early, [EMPTY]);

    expect((await client.getManifest(repo, SUBJECT.digest)).status).toBe(404);
    expect(digestsIn(await referrersOf(client, repo, SUBJECT.digest))).toEqual([early.digest]);
  });

  test("are only those of the same repository (distribution-spec end-12a)", async ({ client, repo }) => {
    const referrer = artifact(SUBJECT, SBOM);
    await client.pushManifest(repo, referrer.digest, referrer, [EMPTY]);

    expect(digestsIn(await referrersOf(client, `${repo}-other`, SUBJECT.digest))).toEqual([]);
  });

  test("are listed once each, however often and by whatever reference they were pushed; deleted ones disappear, those of a deleted subject stay", async ({
    client,
    repo,
  }) => {
    await client.pushManifest(repo, "app", SUBJECT, [EMPTY]);
    const referrer = artifact(SUBJECT, SBOM);
    await client.pushManifest(repo, referrer.digest, referrer);
    await client.pushManifest(repo, "by-tag", referrer);
    await client.pushManifest(repo, referrer.digest, referrer);

    const before = digestsIn(await referrersOf(client, repo, SUBJECT.digest));
    await client.delete(`/v2/${repo}/manifests/${SUBJECT.digest}`);
    const orphaned = digestsIn(await referrersOf(client, repo, SUBJECT.digest));
    await client.delete(`/v2/${repo}/manifests/${referrer.digest}`);
    const after = digestsIn(await referrersOf(client, repo, SUBJECT.digest));

    expect({ before, orphaned, after }).toEqual({
      before: [referrer.digest],
      orphaned: [referrer.digest],
      after: [],
    });
  });

  test("are listed only under the digest that they name: a subject's sha512 is another subject", async ({
    client,
    repo,
  }) => {
    const long = digestOf(SUBJECT.bytes, "sha512");
    const referrer = artifact({ ...descriptorOf(SUBJECT), digest: long }, SBOM);
    await client.pushManifest(repo, referrer.digest, referrer, [EMPTY]);

    expect(digestsIn(await referrersOf(client, repo, long))).toEqual([referrer.digest]);
    expect(digestsIn(await referrersOf(client, repo, SUBJECT.digest))).toEqual([]);
  });

  test("of a digest that this registry cannot verify are not announced in OCI-Subject, so that the client lists them itself", async ({
    client,
    repo,
  }) => {
    const referrer = artifact({ ...descriptorOf(SUBJECT), digest: `blake3:${"0".repeat(64)}` }, SBOM);

    const pushed = await client.pushManifest(repo, referrer.digest, referrer, [EMPTY]);
    const known = await client.pushManifest(repo, "known", artifact(SUBJECT, SBOM));

    expect(pushed.headers["oci-subject"]).toBeUndefined();
    expect(known.headers["oci-subject"]).toBe(SUBJECT.digest);
  });

  test("include BuildKit attestations inside an index", async ({ client, repo }) => {
    const attestation = artifact(SUBJECT, "application/vnd.docker.attestation.manifest.v1+json");
    await client.pushManifest(repo, SUBJECT.digest, SUBJECT, [EMPTY]);
    await client.pushManifest(repo, attestation.digest, attestation);
    await client.pushManifest(repo, "app", index([SUBJECT, attestation]));

    expect(digestsIn(await referrersOf(client, repo, SUBJECT.digest))).toEqual([attestation.digest]);
  });
});

describe("a filter on referrers", () => {
  test("is applied and announced, whether anything matches or not", async ({ client, repo }) => {
    const sbom = artifact(SUBJECT, SBOM);
    const signature = artifact(SUBJECT, SIGNATURE);
    await client.pushManifest(repo, sbom.digest, sbom, [EMPTY]);
    await client.pushManifest(repo, signature.digest, signature);

    const hit = await referrersOf(client, repo, SUBJECT.digest, `?artifactType=${encodeURIComponent(SBOM)}`);
    const miss = await referrersOf(client, repo, SUBJECT.digest, "?artifactType=text/plain");
    const plain = await referrersOf(client, repo, SUBJECT.digest, `?artifactType=${SBOM}`);

    expect(digestsIn(hit)).toEqual([sbom.digest]);
    expect(digestsIn(miss)).toEqual([]);
    expect(digestsIn(plain)).toEqual([sbom.digest]);
    expect([hit, miss, plain].map(({ headers }) => headers["oci-filters-applied"])).toEqual([
      "artifactType",
      "artifactType",
      "artifactType",
    ]);
  });

  test("that names two types matches either", async ({ client, repo }) => {
    const referrers = [SBOM, SIGNATURE, "text/plain"].map((type) => artifact(SUBJECT, type));
    await client.pushBlob(repo, EMPTY.bytes);
    for (const referrer of referrers) await client.pushManifest(repo, referrer.digest, referrer);

    const reply = await referrersOf(
      client,
      repo,
      SUBJECT.digest,
      `?artifactType=${encodeURIComponent(SBOM)}&artifactType=${encodeURIComponent(SIGNATURE)}`,
    );

    expect(digestsIn(reply).toSorted()).toEqual(
      referrers
        .slice(0, 2)
        .map(({ digest }) => digest)
        .toSorted(),
    );
    expect(reply.headers["oci-filters-applied"]).toBe("artifactType");
  });

  test("that is empty is ignored (distribution-spec end-12b)", async ({ client, repo }) => {
    const sbom = artifact(SUBJECT, SBOM);
    await client.pushManifest(repo, sbom.digest, sbom, [EMPTY]);

    const reply = await referrersOf(client, repo, SUBJECT.digest, "?artifactType=");

    expect(digestsIn(reply)).toEqual([sbom.digest]);
    expect(reply.headers["oci-filters-applied"]).toBeUndefined();
  });
});

describe("a long list of referrers", () => {
  test("has smaller pages when the client asks for them, as oras does (distribution-spec end-12a)", async ({
    client,
    repo,
  }) => {
    const referrers = Array.from({ length: 3 }, (_, at) => artifact(SUBJECT, SBOM, { number: String(at) }));
    await client.pushBlob(repo, EMPTY.bytes);
    for (const referrer of referrers) await client.pushManifest(repo, referrer.digest, referrer);

    const first = await referrersOf(client, repo, SUBJECT.digest, "?n=2");
    const second = await client.get(nextPageOf(first) ?? "");

    expect([...digestsIn(first), ...digestsIn(second)]).toEqual(referrers.map(({ digest }) => digest).toSorted());
    expect(nextPageOf(second)).toBeUndefined();
  });
});

describe("the fallback tag of referrers", () => {
  test("is a tag like any other: 404 until a client pushes it, never the manifest whose digest it contains", async ({
    client,
    repo,
  }) => {
    await client.pushManifest(repo, "app", SUBJECT, [EMPTY]);
    const fallback = SUBJECT.digest.replace(":", "-");

    expect(refusalOf(await client.getManifest(repo, fallback))).toEqual({ status: 404, codes: ["MANIFEST_UNKNOWN"] });
    await client.pushManifest(repo, fallback, index([]));
    expect((await client.getManifest(repo, fallback)).body).toEqual(index([]).bytes);
  });
});

test("the empty config of an artifact is a blob like any other: pushed, pulled, deleted", async ({ client, repo }) => {
  await client.pushBlob(repo, EMPTY.bytes);

  expect(EMPTY.mediaType).toBe(EMPTY_TYPE);
  expect((await client.getBlob(repo, EMPTY.digest)).body.toString()).toBe("{}");
  expect((await client.delete(`/v2/${repo}/blobs/${EMPTY.digest}`)).status).toBe(202);
  expect((await client.getBlob(repo, EMPTY.digest)).status).toBe(404);
});
