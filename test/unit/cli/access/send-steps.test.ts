import { expect, test } from "vitest";
import { batchesOf } from "../../../../nodes/cli/access/send-steps.ts";
import type { AccessStep } from "../../../../shared/access-file/plan.ts";

const robot = (name: string): AccessStep => ({ action: "add-robot", name });
const group = (name: string): AccessStep => ({ action: "add-group", group: name });
const grant = (who: string): AccessStep => ({ action: "grant", who, rights: ["pull"], match: "app" });
const revoke = (who: string): AccessStep => ({ action: "revoke", who, rights: ["pull"], match: "app" });

test("only robots, grants or revocations are sent together, and the last step is alone", () => {
  const batches = [
    [robot("a"), robot("b")],
    [group("c")],
    [group("d")],
    [grant("a"), grant("b")],
    [revoke("e"), revoke("f")],
    [revoke("g")],
  ];

  expect(batchesOf(batches.flat())).toEqual(batches);
});
