import { expect, onTestFinished, test } from "vitest";
import { buildImageFromSources } from "../support/deploy/image.ts";
import { docker } from "../support/deploy/programs.ts";
import { needs } from "../support/runner/requirements.ts";

const IMAGE = "meridian:from-sources";
const APP = "127.0.0.1:5000/team/app:v1";
const OPTIONS = { ...needs("docker"), timeout: 1_200_000 };

test("the manual's docker build makes an image that takes a push and serves a pull", OPTIONS, async () => {
  await buildImageFromSources(IMAGE, "meridian-node:from-sources");
  const container = await docker("run", "--detach", "--network=none", "--env=MERIDIAN_INSECURE=true", IMAGE);
  onTestFinished(async () => {
    await docker("rm", "--force", "--volumes", container);
  });
  const node = async (...words: readonly string[]) => await docker("exec", container, "node", ...words);
  const meridian = async (...words: readonly string[]) => await node("/app/nodes/bundle/start.mjs", ...words);
  const readiness = "console.log((await fetch('http://127.0.0.1:9000/readyz')).status)";
  await expect.poll(async () => await node("-e", readiness)).toBe("200");

  const pushed = /sha256:\w{64}/.exec(await meridian("push", "sample:hello", APP))?.[0] ?? "no digest";

  expect(await meridian("pull", APP, "oci:/tmp/pulled")).toContain(pushed);
});
