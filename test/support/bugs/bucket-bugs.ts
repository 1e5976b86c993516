/** Deliberate bugs in how the nodes of a region share a bucket. See `deliberate-bugs.ts`. */
const scenario = "bucket";

export const BUCKET_BUGS = [
  {
    name: "read only the prefixes of neighbours that are up",
    breaks: "I27 pull availability",
    file: "nodes/cluster/transfer/neighbour-blobs.ts",
    correct: "isAsked(one) && !isCorrupt(one)",
    wrong: "this.#deps.directory.reachable().some(({ nodeInfo }) => nodeInfo.node === one.node) && !isCorrupt(one)",
    scenario,
  },
  {
    name: "count a copy inside the bucket without hashing it",
    breaks: "I12 blob integrity",
    file: "nodes/storage/blobs/blob-integrity.ts",
    correct: '"gone" : await verified.check(digest, blob)',
    wrong: '"gone" : "valid"',
    scenario,
  },
  {
    name: "reclaim an object of which no member has a copy",
    breaks: "I13 blob liveness",
    file: "nodes/cluster/gc/reclaim-prefix.ts",
    correct: "unheld.filter(({ digest }) => !needed.has(digest))",
    wrong: "unheld",
    also: [
      {
        file: "nodes/cluster/gc/reclaim-prefix.ts",
        correct: "unknown.filter(({ digest }) => !needed.has(digest))",
        wrong: "unknown",
      },
    ],
    scenario,
  },
] as const;
