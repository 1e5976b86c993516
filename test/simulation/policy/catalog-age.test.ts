import { expect, test } from "vitest";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";

const BEHIND_MS = 3_600_000;
const REQUEST = { text: "", prefix: "", isGrouped: false, order: "name", limit: 10 } as const;

test("the catalog does not give old pulls as complete while a distant member has yet to answer", async () => {
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { wan: { latencyMs: 200 } });
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const pageAfter = async (ms: number) => {
    await cluster.world.runFor(ms);
    const { entries, isCounting } = await eu.run(
      async ({ catalog }) => await catalog.page(await catalog.all(), REQUEST, { mayList: () => true }),
    );
    return { isCounting, isPulled: entries[0]?.lastPulled !== undefined };
  };
  const digest = await ap.push("app", Buffer.from("config"));
  await pageAfter(2_000);
  const before = await pageAfter(2_000);

  await ap.run(async ({ pullManifest }) => await pullManifest.run(parseRepositoryName("app"), parseReference(digest)));

  expect([before, await pageAfter(40_000), await pageAfter(2_000)]).toEqual([
    { isCounting: false, isPulled: false },
    { isCounting: true, isPulled: false },
    { isCounting: false, isPulled: true },
  ]);
});

test("the catalog does not make a pull older because its member's clock is behind", async () => {
  const cluster = await SimCluster.start(["eu-1", "ap-1"]);
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const digest = await ap.push("app", Buffer.from("config"));
  await cluster.world.runFor(2_000);
  const beforeMs = eu.clock.wallMs();

  ap.clock.shift(-BEHIND_MS);
  await ap.run(async ({ pullManifest }) => await pullManifest.run(parseRepositoryName("app"), parseReference(digest)));
  const page = async () =>
    await eu.run(async ({ catalog }) => await catalog.page(await catalog.all(), REQUEST, { mayList: () => true }));
  await page();
  await cluster.world.runFor(2_000);

  expect((await page()).pulls?.pulledMs.get(parseRepositoryName("app"))).toBeGreaterThan(beforeMs - 1_000);
});
