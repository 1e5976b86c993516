import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { manifestOf, SIGNAL } from "../../support/simulated/sim-cluster.ts";
import { startRegions } from "./repository.ts";

const POLICY = {
  quotas: [
    { match: "ci/big", size: "1GB" },
    { match: "ci/**", size: "25kB" },
  ],
};
const [a, b, c] = [Buffer.alloc(10_000, "a"), Buffer.alloc(10_000, "b"), Buffer.alloc(10_000, "c")];
const IMAGE_BYTES = a.length + manifestOf([a]).length;

test("a quota counts each digest once over its repositories and all regions, and a delete frees it", async () => {
  const { cluster, owner, other } = await startRegions(POLICY);
  await other.member.push("ci/one", a);
  await owner.member.push("ci/two", a);
  await owner.member.push("ci/big", c);
  await other.member.upload("ci/one", c);
  const digest = await owner.member.push("ci/app", b);

  await expect(other.member.putManifest("ci/one", manifestOf([c]))).rejects.toMatchObject({
    status: 403,
    message: "quota exceeded for ci/**: 20KiB of 24KiB used, and this push adds 10KiB",
    detail: { usedBytes: 2 * IMAGE_BYTES, addedBytes: IMAGE_BYTES, limitBytes: 25_000 },
  });

  await owner.remove(digest);
  await cluster.world.runFor(500);
  await other.member.push("ci/one", c);
});

test("the sides of a cut can overshoot together; then only pushes that add nothing succeed, also after a restart", async () => {
  const { cluster, owner, other } = await startRegions(POLICY);
  const heal = cluster.isolate(other.member);
  await owner.member.push("ci/app", a, b);
  await other.member.push("ci/app", c);
  heal();
  await other.member.stop();
  await other.member.start();
  await cluster.world.runFor(15_000);

  await other.member.push("ci/app", c);
  await expect(other.member.push("ci/app", Buffer.from("x"))).rejects.toThrow("30KiB of 24KiB used");
});

test("an upload that cannot fit is refused and leaves nothing, whole or in chunks; a blob that counts already fits", async () => {
  const { cluster, owner } = await startRegions(POLICY);
  const { member } = owner;
  const repo = parseRepositoryName("ci/two");
  const inChunks = async (...chunks: readonly Buffer[]): Promise<unknown> =>
    await member.run(async ({ uploads }) => {
      const { id } = await uploads.start(repo, "ada");
      const request = { repo, id, range: undefined, signal: SIGNAL, actor: "ada" };
      try {
        for (const chunk of chunks) await uploads.append({ ...request, body: bodyOf(chunk) });
        return await uploads.finish({ ...request, body: bodyOf(), digest: digestOf(Buffer.concat(chunks)) });
      } finally {
        await expect(uploads.status(repo, id)).rejects.toMatchObject({ status: 404 });
      }
    });
  await member.push("ci/one", a, b);

  await expect(member.upload(repo, c)).rejects.toMatchObject({ status: 403, detail: { addedBytes: 10_000 } });
  await expect(inChunks(c)).rejects.toThrow("quota exceeded");
  await expect(inChunks(c, c, c, c, c)).rejects.toMatchObject({ detail: { addedBytes: 30_000 } });
  expect(cluster.holders(c)).toEqual([]);
  await expect(inChunks(a)).resolves.toMatchObject({ digest: digestOf(a) });
});

async function* bodyOf(...chunks: readonly Buffer[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
