import { expect, test } from "vitest";
import { replicationText } from "../../../../../nodes/cli/commands/cluster/replication.ts";

test("an address that has never answered is listed with what to do if no node lives there", () => {
  const text = replicationText({ image: "eu/hello:v1", regions: [], unheard: ["127.0.0.1:7081"] });

  expect(text).toContain(
    "127.0.0.1:7081 has never answered, so its region is not known; if there is no node there any more, remove it from `join` on the node you asked\n",
  );
});

test("a node that has not reached a region since its start does not order an earlier push", () => {
  const outage = { seenFrom: "eu-1", since: "2026-03-01T12:00:00.250Z", pushedAt: "2026-03-01T09:00:00.000Z" };
  const us = { region: "us", level: "unknown", partsMissing: 0, bytesMissing: 0, bytesTotal: 0, outage } as const;

  expect(
    replicationText({ image: "app:v1", regions: [us], unheard: [] })
      .split("\n")
      .slice(3),
  ).toEqual([
    "us      unknown           ?           ?   ?  -",
    "eu-1 has not reached us since 2026-03-01T12:00:00Z, and remembers no contact from before its own start. The image was pushed at 2026-03-01T09:00:00Z, which may be before or after the last contact.",
    "",
  ]);
});
