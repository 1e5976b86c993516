import { test } from "vitest";
import { LAST_RELEASE } from "../support/deploy/release.ts";
import { IS_SOAK } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { withInitAndJoin } from "./cluster-setup.ts";
import { expectUpgradeFrom } from "./cluster-upgrade.ts";

const OPTIONS = { ...needs("history"), timeout: 900_000 };

test("a cluster is upgraded node by node from the last release under load, and loses nothing", OPTIONS, async () => {
  // The cache doubles the pushes and pulls.
  const release = { ...LAST_RELEASE, caches: IS_SOAK, syncs: true, reports: true, allowsDowngrade: true };
  await expectUpgradeFrom(release, withInitAndJoin);
});
