/** A pass over all images, if most repositories have few of them. */
import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { Images } from "../../../nodes/storage/images/images.ts";
import type { ManifestFilter } from "../../../nodes/storage/images/manifest-names.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { imageNamed, LATEST, openMetadata, push } from "../../support/fixtures/metadata-fixture.ts";
import { RowCounter } from "../../support/simulated/counting-kv.ts";

const NAMES = Array.from({ length: 300 }, (_, index) => parseRepositoryName(`app${100 + index}`));
const SIGNED = parseRepositoryName("app150");
const SIGNATURE = imageNamed("signature");

const counter = new RowCounter(new SimKv());
const metadata = await openMetadata(counter.kv, "eu");
await Promise.all(NAMES.map(async (repo) => await push(metadata, imageNamed(repo), [LATEST], repo)));
await push(metadata, SIGNATURE, [parseTag(`${imageNamed(SIGNED).digest.replace(":", "-")}.sig`)], SIGNED);

async function allImages(filter: ManifestFilter) {
  const pages = await Array.fromAsync(new Images(new StoredView(counter.kv)).all(filter));
  return pages.flat().toSorted((left, right) => (left.repo < right.repo ? -1 : 1));
}

test.for([{}, { isWanted: () => true }])("needs far fewer reads than there are repositories: %o", async (filter) => {
  counter.takeCalls();

  const images = await allImages(filter);

  expect(images.map(({ repo, tags }) => [repo, tags])).toEqual(NAMES.map((repo) => [repo, [LATEST]]));
  expect(
    counter
      .takeCalls()
      .values()
      .reduce((sum, calls) => sum + calls),
  ).toBeLessThan(NAMES.length / 4);
});

test("finds the attachment that only a tag names", async () => {
  const attached = (await allImages({})).filter(({ manifests }) => manifests.length > 1);

  expect(attached).toMatchObject([{ repo: SIGNED, manifests: [imageNamed(SIGNED).digest, SIGNATURE.digest] }]);
});

test.for([false, true])(
  "leaves out the repositories between wanted ones, also from registers: %s",
  async (isFromRegisters) => {
    const isWanted = (repo: string): boolean => !/[37]$/.test(repo);

    const images = await allImages({ isWanted, isFromRegisters });

    expect(images.map(({ repo }) => repo)).toEqual(NAMES.filter(isWanted));
  },
);
