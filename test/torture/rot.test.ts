/** Bytes that rot on the disk of a real node. */
import { describe, expect, test } from "vitest";

import { requirements } from "../support/requirements.ts";
import { inArena } from "../support/torture/enter-arena.ts";
import type { Injection } from "../support/torture/rot.ts";

const SEED = "rot";
const BLOBS = 120;
const METADATA = 96;
const BESIDE_PEER = 32;

const isPossible = requirements.linux().available && requirements.root().available && requirements.mounts().available;

/** Injections after which the node served something wrong, or lost something without saying so. */
function dishonest(injections: readonly Injection[]): readonly Injection[] {
  return injections.filter(({ outcome }) => outcome === "lied" || outcome === "silent");
}

/** A log of LevelDB that is cut between two records is a sound log, like one whose end was never synced. */
function mayLeaveNoTrace({ file, damage }: Injection): boolean {
  return file.endsWith(".log") && damage.startsWith("cut short");
}

describe.skipIf(!isPossible)("a node whose disk rots", () => {
  test(`serves no byte of ${BLOBS} damaged blobs, and reports each of them`, async () => {
    const { injections } = await inArena.rot({ seed: SEED, blobInjections: BLOBS });

    expect(dishonest(injections), `seed ${SEED}`).toEqual([]);
    expect(injections).toHaveLength(BLOBS);
    expect(injections.filter(({ outcome }) => outcome !== "refused")).toEqual([]);
  });

  test(`beside another node serves each of its damaged blobs intact, and repairs them on its disk`, async () => {
    const { injected, findings } = await inArena.rotBesidePeer({ seed: SEED, blobInjections: BESIDE_PEER });

    expect(findings, `seed ${SEED}`).toEqual([]);
    expect(injected).toBeGreaterThan(BESIDE_PEER / 2);
  });

  test(`has everything it acknowledged after each of ${METADATA} injections into its store and its journal, and reports the damage`, async () => {
    const { injections } = await inArena.rot({ seed: SEED, metadataInjections: METADATA });

    expect(dishonest(injections), `seed ${SEED}`).toEqual([]);
    expect(injections).toHaveLength(METADATA);
    // The JSON files hold no data, and in a copied directory blobs/journal is replaced without being read.
    const stored = injections.filter(({ file }) => file.startsWith("data/journal/") || file.startsWith("data/meta/"));
    expect(stored.filter(({ outcome }) => outcome !== "served")).toEqual([]);
    expect(stored.filter((injection) => !injection.isTold && !mayLeaveNoTrace(injection))).toEqual([]);
    for (const kind of ["journal/", ".ldb", ".log", "MANIFEST", "CURRENT"]) {
      expect(stored.map(({ file }) => file)).toContainEqual(expect.stringContaining(kind));
    }
  });
});
