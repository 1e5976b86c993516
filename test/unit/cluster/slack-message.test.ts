import { expect, test } from "vitest";

import { slackMessageOf } from "../../../nodes/cluster/webhooks/slack-message.ts";
import { EVENT_TYPES, type EventData } from "../../../shared/api/events.ts";

const TRICKS =
  "x` <!channel> <@U1> @channel @here (@all _@ann [a](https://b.test) <https://c.test|d> **e**\n```\n# f \\";

function textOf(type: string, subject: string, data: Partial<EventData>): string {
  const event = { specversion: "1.0", id: "1", source: "", type, subject, time: "" } as const;
  return slackMessageOf({ ...event, data: { node: "eu-1", region: "eu", ...data } }).text;
}

test.each([...EVENT_TYPES, "webhook.test", "later.type"])("in %s, every value stays text", (type) => {
  const keys = ["node", "region", "actor", "digest", "reason", "pusher", "deadline"];
  const data = { ...Object.fromEntries(keys.map((key) => [key, TRICKS])), tags: [TRICKS] };
  for (const status of ["grace", "blocked", "failed", "scanned"]) {
    const text = textOf(type, TRICKS, { ...data, status });

    expect(text).not.toMatch(/[<>\n]|@\w|:\/\/|``/);
    expect(text.replaceAll(/`[^`]+`/g, "")).toMatch(/^[\w ,.:()]+$/);
  }
});

test("a message says what has happened, and leaves a digest and an address as they are", () => {
  const block = {
    status: "grace",
    deadline: "2027-01-01",
    tags: ["a", "b", "c", "d"],
    reason: "CVE-1",
    pusher: "a@b.c",
  };
  const counts = { critical: 1, high: 0, medium: 2, low: 0, unknown: 0 };

  expect([
    textOf("image.blocked", "app@sha256:1", block),
    textOf("tag.moved", "app:1", { actor: "ci" }),
    textOf("scan.finished", "app@sha256:1", { status: "scanned", counts }),
  ]).toEqual([
    "`app@sha256:1` (`a`, `b`, `c` and 1 more) will be blocked at `2027-01-01`: `CVE-1`. It was pushed by `a@b.c`.",
    "The tag `app:1` was deleted by `ci` in `eu`.",
    "The scan of `app@sha256:1` found 1 critical, 2 medium.",
  ]);
});
