import { afterAll, expect, test } from "vitest";
import { EACH_SHAPE, imageOfShape, pushShaped } from "../../support/clients/image-shapes.ts";
import { applyPolicy } from "../../support/fixtures/lazy-policy.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const { path, remove } = await temporaryFolder();
const { client, registry, stop } = await startConfiguredNode({ data: path, allowSparse: true });
afterAll(async () => await stop().then(remove));
await applyPolicy(registry, JSON.stringify({ immutable: [{ match: "**" }] }));

test.for(EACH_SHAPE)("no part of an immutable image can be deleted: %j", async (shape) => {
  const repo = `app-${EACH_SHAPE.indexOf(shape)}`;
  const image = imageOfShape(shape, repo);
  await pushShaped(client, repo, image);

  for (const [kind, parts] of Object.entries({ manifests: image.manifests, blobs: image.blobs })) {
    for (const { digest } of parts) expect((await client.delete(`/v2/${repo}/${kind}/${digest}`)).status).toBe(403);
  }
});
