import { expect, test } from "vitest";
import { previousTarget } from "../../../../shared/crdt/previous-target.ts";

/** `history` is oldest first. `-` is a delete, `(x)` has lost a conflict, and `?` is a gap before the next move. */
function targetAfter(history: string): string {
  const words = history.split(" ");
  let from: string | undefined;
  const moves = words.map((word, at) => {
    const to = /\w/.exec(word)?.[0];
    const past = word.includes("(") ? "conflict-lost" : "replaced";
    const move = {
      from,
      to,
      outcome: at === words.length - 1 ? "current" : past,
      followsGap: word[0] === "?",
    } as const;
    if (past === "replaced") from = to;
    return move;
  });
  const target = previousTarget("app:live", moves.toReversed());
  return "digest" in target ? target.digest : target.kind;
}

test.for([
  ["a", "notFound"],
  ["a b", "a"],
  ["a b b", "a"],
  ["a a b", "a"],
  ["a - b", "a"],
  ["a b -", "b"],
  ["a b a -", "a"],
  ["a b a c", "a"],
  ["a (c) b", "a"],
  ["a b (a) b", "a"],
  ["a (b) b", "a"],
])("after %s a rollback goes to %s", ([history = "", target]) => {
  expect(targetAfter(history)).toBe(target);
});

test.for([
  ["a rollback", "a b a"],
  ["a rollback and a repeated push", "a b a a"],
  ["rollbacks at two nodes", "a b (a) a"],
  ["a rollback by two releases", "a b c a"],
  ["a rollback that was undone", "a b a b"],
  ["the restore of a removed tag", "a b - b"],
  ["the choice of a conflict's loser", "a (c) b c"],
  ["a rollback that a gap does not hide", "a ?b a"],
])("after %s (%s) a rollback has no default target", ([, history = ""]) => {
  expect(targetAfter(history)).toBe("conflict");
});

test.for([
  ["a ?b", "notFound"],
  ["a ?b c", "notFound"],
  ["a ?b b c", "notFound"],
  ["a ?b c d", "c"],
  ["a ?b -", "b"],
  ["a b ?-", "notFound"],
])(
  "a gap stops a rollback if it may hide the previous image, or a move back from that: %s",
  ([history = "", target]) => {
    expect(targetAfter(history)).toBe(target);
  },
);

test("a move that a skewed clock lists before its predecessor is no move back", () => {
  const moves = [
    { from: "a", to: "b", outcome: "replaced" },
    { from: "b", to: "c", outcome: "current" },
    { to: "a", outcome: "replaced" },
  ] as const;

  expect(previousTarget("app:live", moves)).toEqual({ digest: "b" });
});
