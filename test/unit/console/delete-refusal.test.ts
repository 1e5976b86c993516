import { expect, test } from "vitest";
import { deleteRefusalOf } from "../../../nodes/console/repositories/delete-refusal.ts";

test.each([
  [{ deleteRefusal: "this node is read-only", isImmutable: true }, { mayDelete: true }, "this node is read-only"],
  [{ isImmutable: true }, { mayDelete: true }, "the tag is immutable"],
  [{ isImmutable: false }, { mayDelete: false }, "this account may not delete here"],
  [{}, {}, "this account may not delete here"],
  [{ isImmutable: false }, { mayDelete: true }, undefined],
])("the refusal to delete %j in the list %j is: %s", (image, page, refusal) => {
  expect(deleteRefusalOf(image, page)).toBe(refusal);
});
