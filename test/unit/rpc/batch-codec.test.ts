import { expect, test } from "vitest";
import { batchRequestFromMessage } from "../../../nodes/codec/blobs.ts";
import { MalformedMessageError } from "../../../nodes/codec/fields.ts";
import { BATCH_BLOBS_MAX, BATCHED_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import { LAYER } from "../../support/fixtures/rpc-fixture.ts";

const ITEM = { digest: LAYER, size: "1" };

test.each([
  ["too many blobs", Array.from({ length: BATCH_BLOBS_MAX + 1 }, () => ITEM)],
  ["a blob that is too large", [{ ...ITEM, size: String(BATCHED_BLOB_BYTES_MAX + 1) }]],
  ["a malformed digest", [{ ...ITEM, digest: "sha256:1" }]],
  ["a malformed repository", [{ ...ITEM, repository: "A B" }]],
])("a batch with %s is refused", (_, blobs) => {
  expect(() => batchRequestFromMessage({ blobs, isRelayed: false, isBackfill: false })).toThrow(MalformedMessageError);
});
