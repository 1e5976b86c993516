/** The calls by which nodes watch each other: which ones are refused. */
import { describe, expect, test } from "vitest";
import { compareRequestFromMessage, probeForFromMessage, probeFromMessage } from "../../../nodes/codec/members.ts";
import { parseNodeId } from "../../../shared/cluster/identity.ts";

const TARGET = parseNodeId("eu-1");

describe("a call is refused", () => {
  const NOTHING = Buffer.alloc(0);

  test.each([
    ["that probes nobody", () => probeFromMessage({ target: "", sentWallMs: 1, news: NOTHING })],
    ["whose clock shows no time", () => probeFromMessage({ target: TARGET, sentWallMs: Number.NaN, news: NOTHING })],
    ["whose news end early", () => probeFromMessage({ target: TARGET, sentWallMs: 1, news: Buffer.from([5, 1]) })],
    ["that would probe for a minute", () => probeForFromMessage({ target: TARGET, address: "x:1", withinMs: 60_000 })],
    ["whose address has no end", () => probeForFromMessage({ target: TARGET, address: "x".repeat(600), withinMs: 1 })],
    ["whose digest is too short", () => compareRequestFromMessage({ digest: Buffer.alloc(15), news: NOTHING })],
  ])("%s", (_, read) => {
    expect(read).toThrow();
  });
});
