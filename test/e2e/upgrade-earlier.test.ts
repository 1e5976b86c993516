/** Upgrades from the two releases before the last, and in a soak from every earlier one. */
import { test } from "vitest";
import { RELEASE_0_3, RELEASE_0_4, RELEASE_0_5 } from "../support/deploy/release.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { effort, IS_SOAK } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { withWrittenFiles } from "./cluster-setup.ts";
import { expectUpgradeFrom, POLICY, type Release } from "./cluster-upgrade.ts";

// The cache doubles the pushes and pulls.
const RECENT: readonly Release[] = [RELEASE_0_4, RELEASE_0_5].map((release) => ({
  ...release,
  caches: IS_SOAK,
  syncs: true,
  reports: true,
  allowsDowngrade: true,
}));
/** The latest release that cannot read every policy. */
const TOO_OLD: Release = {
  ...RELEASE_0_3,
  caches: IS_SOAK,
  syncs: true,
  reports: false,
  allowsDowngrade: true,
  tooOld: {
    protocol: 4,
    newKey: { replication: [...POLICY.replication, { match: "ci/**", regions: { "*": "auto" } }] },
  },
};
const EARLIER: readonly Release[] = [
  {
    commit: "4976a135",
    version: "0.1.0",
    caches: false,
    syncs: false,
    reports: false,
    allowsDowngrade: false,
    tooOld: {
      protocol: 2,
      newKey: { upstreams: [{ prefix: "hub", url: `http://127.0.0.1:${await reservedPort()}` }] },
    },
  },
  {
    commit: "9bd62fee",
    version: "0.2.0",
    caches: true,
    syncs: false,
    reports: false,
    allowsDowngrade: false,
    tooOld: { protocol: 3, newKey: { retention: [{ match: "ci/**", keepImages: 3 }] } },
  },
];

test.for(effort(RECENT, [...EARLIER, TOO_OLD, ...RECENT]))(
  "a cluster of release $version is upgraded node by node under pushes and pulls, and loses nothing",
  { ...needs("history"), timeout: 900_000 },
  async (release) => {
    await expectUpgradeFrom(release, withWrittenFiles);
  },
);
