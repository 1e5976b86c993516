import { expect, test } from "vitest";
import { MetadataReader } from "../../../nodes/storage/reader/metadata-reader.ts";
import { StoredView } from "../../../nodes/storage/rows/view.ts";
import { ABSENT_ATTACHMENTS } from "../../../shared/crdt/absent-attachments.ts";
import { type Collection, hasLiveVersion } from "../../../shared/crdt/document.ts";
import { USED_PLATFORMS } from "../../../shared/crdt/used-platforms.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import { index } from "../../support/fixtures/oci-fixtures.ts";
import { Following, policyOf, URL } from "./following.ts";

test.for(["deleted", "expired"])("the marks of a cached platform go when it is %s", async (event) => {
  const following = await Following.start();
  const { cluster, first } = following;
  const platform = following.publish("app");
  following.store("app:v1", index([platform]));
  await following.follow(policyOf([{}]));
  const reader = new MetadataReader(new StoredView(first.kv));
  const has = async (marks: Collection<unknown>) =>
    hasLiveVersion(await cluster.world.run(reader.document(marks, `hub/app@${platform.digest}`)));
  expect([await has(ABSENT_ATTACHMENTS), await has(USED_PLATFORMS)]).toEqual([true, true]);

  await cluster.apply({ upstreams: [{ prefix: "hub", url: URL, unusedFor: "1h" }] });
  await (event === "deleted"
    ? first.deleteManifest("hub/app", parseDigest(platform.digest))
    : following.pass(2 * 3_600_000));

  expect([await has(ABSENT_ATTACHMENTS), await has(USED_PLATFORMS)]).toEqual([false, false]);
});
