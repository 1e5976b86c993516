/** The providers run at once, because SeaweedFS takes no writes in its first 15 seconds. */
import { expect, test } from "vitest";
import { digestOf } from "../../../shared/oci/digest.ts";
import { needs } from "../../support/runner/requirements.ts";
import { BUCKET_SERVERS } from "../../support/servers/bucket-server.ts";
import { DIGEST, LAYER, startSharingNodes } from "./sharing-nodes.ts";

for (const { provider, need, start } of BUCKET_SERVERS) {
  const options = { ...needs(need), concurrent: true, timeout: 180_000 };

  test(
    `a node serves a neighbour's layer from one download, and stores no object in ${provider}`,
    options,
    async () => {
      await using server = await start();
      await using nodes = await startSharingNodes(server);
      const { other, keyAt, layerKeys, pull } = nodes;

      const range = await (await pull({ headers: { range: "bytes=7-99" } })).bytes();
      const digests = await Promise.all(Array.from({ length: 20 }, async () => digestOf(await (await pull()).bytes())));

      expect([Buffer.from(range), new Set(digests)]).toEqual([LAYER.subarray(7, 100), new Set([DIGEST])]);
      expect(await other.metrics()).toMatch(/^meridian_s3_cache_pulls_total\{.*"filled".*\} 1$/m);
      expect(await layerKeys()).toEqual([keyAt("eu-1")]);
    },
  );
}
