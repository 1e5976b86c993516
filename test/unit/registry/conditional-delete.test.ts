import { expect, test } from "vitest";
import { parseTag } from "../../../shared/oci/reference.ts";
import { inRegions, REPO } from "./regions.ts";

const tag = parseTag("v1");

test.each([
  ["a tag", { tag }],
  ["an image", { tags: new Set([tag]) }],
])("a confirmed delete of %s is refused when a move is still on its way from another region", async (_, seen) => {
  await inRegions(["eu", "us"], async ([eu, us], { world }) => {
    if (eu === undefined || us === undefined) throw new Error("a region was not started");
    const digest = await eu.pushImage(tag, []);
    await world.runFor(1_000);
    const moved = await us.pushImage(tag, [await us.pushBlob("ab")]);

    const request = { repo: REPO, digest, actor: "test", ...seen };
    const deleting = eu.node.operations.deleteAsSeen.run(request, new AbortController().signal);

    await expect(world.run(deleting)).rejects.toMatchObject({ status: 412 });
    expect([await eu.pullTag(tag), await eu.pullTag(digest)]).toEqual([moved, digest]);
  });
});
