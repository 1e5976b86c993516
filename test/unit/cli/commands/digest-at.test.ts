import { expect, test } from "vitest";
import { moveAt } from "../../../../nodes/cli/commands/tags/digest-at.ts";
import { historyText } from "../../../../nodes/cli/commands/tags/history-text.ts";
import type { HistoryJson } from "../../../../shared/api/repositories.ts";

const author = { node: "eu-1", region: "eu", actor: "ada" };
const day = (number: number): string => `2030-01-0${number}T00:00:00.000Z`;
const HISTORY: HistoryJson = {
  name: "shop",
  tag: "stable",
  moves: [
    { ...author, at: day(7), from: "two", to: "four", outcome: "current", followsGap: true },
    { ...author, at: day(3), from: "one", to: "two", outcome: "replaced" },
    { ...author, at: day(1), to: "one", outcome: "replaced" },
  ],
};

test("digest --at answers before and after a gap in the history, and not within it", () => {
  expect([2, 7, 8].map((number) => moveAt(HISTORY, Date.parse(day(number))).to)).toEqual(["one", "four", "four"]);
  expect(() => moveAt(HISTORY, Date.parse(day(5)))).toThrow(`may lack moves between ${day(3)} and ${day(7)}`);
});

test("history does not name what a move after a gap has replaced", () => {
  expect(historyText(HISTORY)).toMatch(/unknown +four +current\n.* one +two +replaced/);
});
