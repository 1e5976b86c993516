/** Three nodes behind HAProxy and one in a second region, under real clients, while their operator works on them. */
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { LAST_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { DeployedRegion } from "../support/region/deployed-region.ts";
import { Pipelines } from "../support/region/pipelines.ts";
import { needs } from "../support/runner/requirements.ts";

const PROGRAMS = ["mounts", "curl", "haproxy", "containerd", "skopeo", "crane", "cosign"] as const;
const TIMEOUT_MS = 1_800_000;
const EU = ["eu-1", "eu-2", "eu-3"];

let region: DeployedRegion;
let pipelines: Pipelines;

/** `programOf` returns the `meridian` that a node runs. */
async function deploy(programOf: (node: string) => string | undefined = () => undefined): Promise<void> {
  for (const node of [...EU, "us-1"]) await region.add(node, programOf(node));
  await region.loadHaproxy();
  await region.untilBalancedOver(EU);
  pipelines = await Pipelines.setUp(region);
}

async function expectAllReleasesIntact(): Promise<void> {
  expect(pipelines.released.size).toBeGreaterThan(0);
  for (const [image, digest] of pipelines.released) expect(await pipelines.pull(image)).toBe(digest);
  await region.admin("verify");
}

afterEach(async ({ task }) => {
  if (task.result?.state === "fail") console.error(await region.problems());
});

describe("behind HAProxy, no client's command fails", { ...needs(...PROGRAMS), timeout: TIMEOUT_MS }, () => {
  beforeAll(async () => {
    region = await DeployedRegion.create();
    await deploy();
  }, TIMEOUT_MS);

  afterAll(async () => await region[Symbol.asyncDispose]());

  test("during a rolling restart", async () => {
    const failures = await pipelines.during(async () => {
      for (const node of [...EU, "us-1", ...EU]) {
        await region.stop(node);
        await region.start(node);
        await region.untilBalancedOver(EU);
      }
    });

    expect(failures).toEqual([]);
  });

  test("while a node joins", async () => {
    const failures = await pipelines.during(async () => {
      await region.add("eu-4");
      await region.loadHaproxy();
      await region.untilBalancedOver([...EU, "eu-4"]);
    });

    expect(failures).toEqual([]);
  });

  test("while a node is drained", async () => {
    const failures = await pipelines.during(async () => {
      await region.admin("members drain eu-2");
      await region.untilBalancedOver(["eu-1", "eu-3", "eu-4"]);
      await region.admin("members undrain eu-2");
      await region.untilBalancedOver([...EU, "eu-4"]);
    });

    expect(failures).toEqual([]);
  });

  test("while a node leaves", async () => {
    const failures = await pipelines.during(async () => {
      await region.admin("members leave eu-3");
      await region.stop("eu-3");
      await region.loadHaproxy();
      await region.untilBalancedOver(["eu-1", "eu-2", "eu-4"]);
    });

    expect(failures).toEqual([]);
  });

  test("for good after a kill: each that has failed succeeds when it is repeated", async () => {
    for (const node of ["eu-2", "eu-4"]) {
      const others = ["eu-1", "eu-2", "eu-4"].filter((other) => other !== node);
      const releasedBefore = pipelines.released.size;
      await pipelines.during(async () => {
        await region.until(async () => pipelines.released.size > releasedBefore);
        await region.stop(node, "SIGKILL");
        await region.untilBalancedOver(others);
      });
      await region.start(node);
      await region.untilBalancedOver([...others, node]);
    }

    await expectAllReleasesIntact();
  });
});

describe("neighbours of the last release", { ...needs(...PROGRAMS, "history"), timeout: TIMEOUT_MS }, () => {
  afterAll(async () => await region[Symbol.asyncDispose]());

  test("cause no timeout and no failure", async () => {
    region = await DeployedRegion.create();
    const released = await unpackRelease(LAST_RELEASE.commit, join(region.machine.folder, "release"));
    await deploy((node) => (node === "eu-2" ? undefined : released));

    const failures = await pipelines.during(async () => await region.until(async () => pipelines.released.size >= 6));

    expect(failures).toEqual([]);
    const metrics = await region.opsPage("eu-2", "metrics");
    expect(metrics).toMatch(/^meridian_http_requests_total\{.*PUT.*manifests.*201.*\} [1-9]/m);
    expect(metrics).not.toMatch(/^meridian_(neighbour_waits_total\{|tag_claims_total\{.*unanswered)/m);
    await expectAllReleasesIntact();
  });
});
