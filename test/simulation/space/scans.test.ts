import { expect, test } from "vitest";
import { COPY_FREE_BYTES_MIN } from "../../../nodes/storage/blobs/reservation.ts";
import { UPLOAD_FREE_BYTES_MIN } from "../../../shared/limits.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { addScanner, pushImage, REPO, SCAN_MS, scanAt } from "../security/scanning-cluster.ts";
import { leaveFree } from "./uploader.ts";

test("a scan that does not fit fails with that cause, holds back the image, and is repeated once the blobs just fit", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const [scanner, eu] = [await addScanner(cluster, "eu-1"), cluster.at("eu-1")];
  await cluster.world.runFor(20_000);
  const bytes = alpineWithMusl("1")[1].reduce((sum, part) => sum + part.bytes.length, 0);
  leaveFree(eu, COPY_FREE_BYTES_MIN);
  const digest = await pushImage(eu);
  leaveFree(eu, COPY_FREE_BYTES_MIN + bytes - 1);
  await cluster.world.runFor(15_000);

  expect([(await scanAt(eu, digest)).status, scanner.read]).toEqual(["failed", []]);
  expect(JSON.stringify(await scanAt(eu, digest))).toContain("disk full: needs ");
  await cluster.apply({ security: [{ match: "prod/**", blockSeverity: "critical" }] });
  const pull = async (isFollowing: boolean) =>
    await eu.run(async ({ pullManifest }) => await pullManifest.run(REPO, { kind: "digest", digest }, { isFollowing }));
  await expect(pull(false)).rejects.toThrow("its scan failed: disk full");
  await expect(pull(true)).rejects.toMatchObject({ detail: { isPending: true } });
  leaveFree(eu, COPY_FREE_BYTES_MIN + bytes);
  await cluster.world.runFor(60_000);
  expect(await scanAt(eu, digest)).toMatchObject({ status: "scanned" });
});

test("a running scan is stopped for a push that has no room, and fails with that cause", async () => {
  const cluster = await SimCluster.start(["eu-1"]);
  const [scanner, eu] = [await addScanner(cluster, "eu-1"), cluster.at("eu-1")];
  await cluster.world.runFor(20_000);
  const digest = await pushImage(eu);
  await cluster.world.runFor(SCAN_MS / 2);
  leaveFree(eu, UPLOAD_FREE_BYTES_MIN);

  // The simulated scanner writes no files, so its end frees nothing.
  await expect(eu.upload("other", Buffer.from("layer"))).rejects.toThrow("disk full");
  await cluster.world.runFor(SCAN_MS);

  expect(scanner.read).toEqual([]);
  expect(JSON.stringify(await scanAt(eu, digest))).toContain("disk full: a push needed the space");
});
