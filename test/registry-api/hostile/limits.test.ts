import { describe, expect } from "vitest";

import {
  ERRORS_LISTED_MAX,
  INDEX_CHILDREN_BYTES_MAX,
  MANIFEST_BYTES_MAX,
  MANIFEST_DESCRIPTORS_MAX,
  MANIFEST_JSON_VALUES_MAX,
} from "../../../shared/limits.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { detailOf, errorsOf, locationOf, refusalOf, tally } from "../../support/clients/registry-client.ts";
import { cpuMs } from "../../support/cpu-time.ts";
import {
  type Content,
  content,
  type DescriptorFields,
  descriptorOf,
  digestOf,
  EMPTY,
  image,
  index,
  layer,
  noise,
} from "../../support/fixtures/oci-fixtures.ts";
import { test } from "../registry.ts";

/** Error documents are for people, so they must be short. */
const ERROR_BYTES_MAX = 16 * 1024;
/** Maximum time that others wait while one client asks for much. */
const OTHERS_WAIT_MS_MAX = 1_000;

/** Returns descriptors of missing content, so short that 30,000 of them fit into a manifest. */
function absentParts(count: number): readonly DescriptorFields[] {
  return Array.from({ length: count }, (_, at) => ({ mediaType: "a/b", digest: digestOf(`absent ${at}`), size: at }));
}

/** A manifest of exactly `size` bytes, most of which are an annotation. */
function manifestOfSize(size: number): Content {
  const padded = (length: number): Content => image({ fields: { annotations: { padding: "p".repeat(length) } } });
  return padded(size - padded(0).bytes.length);
}

describe("a manifest", () => {
  test("of 4 MiB is accepted and returned", async ({ client, repo }) => {
    const largest = manifestOfSize(MANIFEST_BYTES_MAX);

    const reply = await client.pushManifest(repo, "v1", largest, [EMPTY]);

    expect(largest.bytes.length).toBe(MANIFEST_BYTES_MAX);
    expect(reply.headers["docker-content-digest"]).toBe(largest.digest);
    expect(digestOf((await client.getManifest(repo, "v1")).body)).toBe(largest.digest);
  });

  test.for(["announced", "chunked"] as const)(
    "of one byte more is 413 SIZE_INVALID, even if its length is not announced: %s",
    async (form, { client, repo }) => {
      const { bytes, mediaType } = manifestOfSize(MANIFEST_BYTES_MAX + 1);

      const reply = await client.put(`/v2/${repo}/manifests/v1`, {
        headers: { "Content-Type": mediaType },
        body: form === "announced" ? bytes : [bytes.subarray(0, 1_000_000), bytes.subarray(1_000_000)],
      });

      expect(refusalOf(reply)).toEqual({ status: 413, codes: ["SIZE_INVALID"] });
      expect(detailOf(reply)).toMatchObject({ bytesMax: MANIFEST_BYTES_MAX });
    },
  );

  test("that is nested too deeply is refused as a client error, not a server error", async ({ client, repo }) => {
    const deep = `{"schemaVersion":2,"a":${"[".repeat(100_000)}${"]".repeat(100_000)}}`;

    const reply = await client.putManifest(repo, "v1", content(deep, OCI_IMAGE_MANIFEST));

    expect(refusalOf(reply)).toEqual({ status: 400, codes: ["MANIFEST_INVALID"] });
  });

  test.for([
    ["200,000 null layers", `[${Array.from({ length: 200_000 }, () => "null").join(",")}]`],
    ["100,000 empty layers", `[${Array.from({ length: 100_000 }, () => "{}").join(",")}]`],
  ] as const)("of %s is refused at once, with a short message", async ([, layers], { client, repo }) => {
    const document = `{"schemaVersion":2,"config":${JSON.stringify(descriptorOf(EMPTY))},"layers":${layers}}`;
    const startedMs = cpuMs();

    const reply = await client.putManifest(repo, "v1", content(document, OCI_IMAGE_MANIFEST));

    expect(refusalOf(reply)).toEqual({ status: 400, codes: ["MANIFEST_INVALID"] });
    expect(reply.body.length).toBeLessThan(ERROR_BYTES_MAX);
    expect(cpuMs() - startedMs).toBeLessThan(2_000);
  });

  test("that names thousands of missing layers gets an error that lists only the first few", async ({
    client,
    repo,
  }) => {
    const absent = absentParts(MANIFEST_DESCRIPTORS_MAX - 1);
    await client.pushBlob(repo, EMPTY.bytes);

    const reply = await client.putManifest(repo, "v1", image({ layers: absent }));

    expect(reply.status).toBe(400);
    expect(errorsOf(reply)).toEqual(
      absent.slice(0, ERRORS_LISTED_MAX).map((part) => ({ code: "MANIFEST_BLOB_UNKNOWN", detail: part })),
    );
    expect(reply.body.length).toBeLessThan(ERROR_BYTES_MAX);
  });

  test("of 30,000 layers, or of as many as are allowed, does not stall the reads of other clients", async ({
    client,
    repo,
  }) => {
    const crowds = [30_000, MANIFEST_DESCRIPTORS_MAX - 1].map((count) => image({ layers: absentParts(count) }));
    await client.pushManifest(`${repo}/other`, "v1", image({}), [EMPTY]);
    await client.pushBlob(repo, EMPTY.bytes);

    const pushed = new AbortController();
    const pushing = Promise.all(crowds.map(async (crowd) => await client.putManifest(repo, "v1", crowd))).finally(() =>
      pushed.abort(),
    );
    let longestMs = 0;
    do {
      const startedMs = cpuMs();
      const reply = await client.getManifest(`${repo}/other`, "v1");
      longestMs = Math.max(longestMs, cpuMs() - startedMs);
      expect(reply.status).toBe(200);
    } while (!pushed.signal.aborted);

    expect(tally(await pushing)).toEqual({ 400: 2 });

    expect(longestMs).toBeLessThan(OTHERS_WAIT_MS_MAX);
  });

  test("with too many values is refused, even in a field that nobody reads", async ({ client, repo }) => {
    await client.pushBlob(repo, EMPTY.bytes);
    const bomb = image({ fields: { unknown: Array.from({ length: MANIFEST_JSON_VALUES_MAX / 2 }, () => ({})) } });

    expect(refusalOf(await client.putManifest(repo, "v1", bomb))).toEqual({ status: 400, codes: ["MANIFEST_INVALID"] });
  });

  test("whose children are too large together is refused, whatever sizes it claims", async ({ client, repo }) => {
    const claimed: DescriptorFields[] = [];
    for (let count = 0; count <= INDEX_CHILDREN_BYTES_MAX / MANIFEST_BYTES_MAX; count += 1) {
      const child = manifestOfSize(MANIFEST_BYTES_MAX - count);
      await client.pushManifest(repo, child.digest, child, [EMPTY]);
      claimed.push({ ...descriptorOf(child), size: 1 });
    }

    const refused = await client.putManifest(repo, "v1", index(claimed));

    expect(refusalOf(refused)).toEqual({ status: 400, codes: ["MANIFEST_INVALID"] });
    expect((await client.putManifest(repo, "v1", index(claimed.slice(1)))).status).toBe(201);
  });

  test("may be an index of indexes, at least as deep as clients can read", async ({ client, repo }) => {
    let nested = index([]);
    await client.pushManifest(repo, nested.digest, nested);
    for (let depth = 1; depth < 4; depth += 1) {
      nested = index([nested]);
      await client.pushManifest(repo, nested.digest, nested);
    }

    expect((await client.getManifest(repo, nested.digest)).body).toEqual(nested.bytes);
  });
});

describe("a request", () => {
  test("never causes a server error, whatever it races with", async ({ client, repo }) => {
    const part = layer("raced for");
    const pushed = image({ config: part, layers: [part] });
    const statuses = new Set<number>();
    const run = async (act: () => Promise<{ readonly status: number }>): Promise<void> => {
      for (let round = 0; round < 15; round += 1) statuses.add((await act()).status);
    };

    await Promise.all([
      run(async () => await client.post(`/v2/${repo}/blobs/uploads/?digest=${part.digest}`, { body: part.bytes })),
      run(async () => await client.delete(`/v2/${repo}/blobs/${part.digest}`)),
      run(async () => await client.putManifest(repo, "v1", pushed)),
      run(async () => await client.putManifest(repo, pushed.digest, pushed)),
      run(async () => await client.delete(`/v2/${repo}/manifests/v1`)),
      run(async () => await client.delete(`/v2/${repo}/manifests/${pushed.digest}`)),
      run(async () => await client.getManifest(repo, "v1")),
      run(async () => await client.getBlob(repo, part.digest)),
      run(async () => await client.get(`/v2/${repo}/tags/list`)),
      run(async () => {
        const location = await client.startUpload(repo);
        await Promise.all([client.patch(location, { body: part.bytes }), client.delete(location)]);
        return await client.finishUpload(location, part.digest);
      }),
    ]);

    expect([...statuses].filter((status) => ![200, 201, 202, 204, 400, 404, 416].includes(status))).toEqual([]);
  });
});

test("an upload session accepts any number of small chunks", async ({ client, repo }) => {
  const bytes = noise(64_000, "in many pieces");
  let location = await client.startUpload(repo);

  for (let at = 0; at < bytes.length; at += 1_000) {
    location = locationOf(await client.sendChunk(location, at, bytes.subarray(at, at + 1_000)));
  }

  expect((await client.finishUpload(location, digestOf(bytes))).status).toBe(201);
  expect((await client.getBlob(repo, digestOf(bytes))).body).toEqual(bytes);
});
