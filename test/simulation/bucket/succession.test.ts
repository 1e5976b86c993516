/** How a node that replaces a member takes over that member's prefix. `ownership.test.ts` has the other rules. */
import { describe, expect, test } from "vitest";
import { OWNER_POLL_MS } from "../../../nodes/storage/bucket/prefix-ownership.ts";
import {
  alertsOf,
  backUp,
  collect,
  FIRST,
  refusalOf,
  SECOND,
  snapshot,
  startProduction,
  TAKEOVER_MS,
  withoutRecords,
} from "./sites.ts";

describe("a member's successor", () => {
  test.for(["an empty disk", "a backup", "a volume snapshot"] as const)(
    "on %s collects again without a command, once every member has accepted it",
    async (disk) => {
      const { production, eu, first, has } = await startProduction(["eu-1", "us-1", "ap-1"]);
      const images = { "an empty disk": undefined, "a backup": await backUp(eu), "a volume snapshot": snapshot(eu) };
      const second = await eu.push("app", SECOND);
      await production.runFor(2 * OWNER_POLL_MS);
      for (const digest of [first, second]) await eu.deleteManifest("app", digest);
      await production.runFor(1_000);
      await production.at("ap-1").stop();

      await production.replace("eu-1", images[disk]);
      await production.runFor(2 * TAKEOVER_MS);
      expect(await collect(eu)).toMatch("gc claim eu-1");

      await production.at("ap-1").start();
      await production.runFor(TAKEOVER_MS);
      // A copy of the owner's data directory keeps what it does not know.
      const keeps = disk === "a volume snapshot";
      expect([await collect(eu), has(FIRST), has(SECOND)]).toEqual(["on", false, keeps]);
      expect(alertsOf(eu)).toEqual(keeps ? ["unknown-objects"] : []);
      expect(refusalOf(eu)).toBeUndefined();
    },
  );

  test("takes over a prefix of 0.6.0 that has the cluster's layers", async () => {
    const { bucket, production, eu } = await startProduction(["eu-1", "us-1"]);
    await production.runFor(1_000);
    await eu.crash();
    withoutRecords(bucket);

    await production.replace("eu-1", undefined);
    await production.runFor(TAKEOVER_MS);

    expect([await collect(eu), refusalOf(eu)]).toEqual(["on", undefined]);
  });
});
