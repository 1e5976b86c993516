/** Bytes that rot on the disk of a real node. */
import { describe, expect, test } from "vitest";
import { effort } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";
import { dishonest, isOfMetadata, unreported } from "../support/torture/scenarios/corruption.ts";

const SEED = "rot";
const BLOBS = effort(20, 120);
const METADATA = effort(16, 96);
const BESIDE_PEER = effort(8, 32);

describe("a node whose disk rots", needs("linux", "root", "mounts"), () => {
  test(`completes no read of ${BLOBS} damaged blobs, and reports each of them`, async () => {
    const { injections } = await inSandbox.rot({ seed: SEED, blobInjections: BLOBS });

    expect(dishonest(injections), `seed ${SEED}`).toEqual([]);
    expect(injections).toHaveLength(BLOBS);
    expect(injections.filter(({ outcome }) => outcome !== "refused")).toEqual([]);
  });

  test(`beside another node serves each of its damaged blobs intact, and repairs them on its disk`, async () => {
    const { injected, findings } = await inSandbox.corruptBesidePeer({ seed: SEED, blobInjections: BESIDE_PEER });

    expect(findings, `seed ${SEED}`).toEqual([]);
    expect(injected).toBeGreaterThan(BESIDE_PEER / 2);
  });

  test(`has everything it acknowledged after each of ${METADATA} injections into its store and its journal, and reports the damage`, async () => {
    const { injections } = await inSandbox.rot({ seed: SEED, metadataInjections: METADATA });

    expect(dishonest(injections), `seed ${SEED}`).toEqual([]);
    expect(injections).toHaveLength(METADATA);
    const stored = injections.filter(isOfMetadata);
    expect(stored.filter(({ outcome }) => outcome !== "served")).toEqual([]);
    expect(unreported(injections)).toEqual([]);
    for (const kind of ["journal/", ".ldb", ".log", "MANIFEST", "CURRENT"]) {
      expect(stored.map(({ file }) => file)).toContainEqual(expect.stringContaining(kind));
    }
  });
});
