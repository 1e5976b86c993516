import { describe, expect, test } from "vitest";
import { parseNodeId, parseOrigin } from "../../../../shared/cluster/identity.ts";
import {
  decodeMemberUpdates,
  digestOfMembers,
  encodeMemberUpdates,
} from "../../../../shared/cluster/member-updates.ts";
import { ByteWriter, MalformedBytesError } from "../../../../shared/encoding/bytes.ts";
import { MEMBERS_MAX } from "../../../../shared/limits.ts";
import { describedAs, newsOf } from "../../../support/fixtures/members.ts";

const DESCRIPTION = describedAs("eu", {
  boot: 12,
  nonce: parseOrigin("00000000000000bb"),
  protocol: { min: 1, max: 3 },
  labels: { zone: "eu-a", role: "witness", capacityBytes: 0, costClass: "dear" },
  features: ["one", "two"],
});
const NEWS = [
  newsOf("eu-1", { description: DESCRIPTION }),
  newsOf("us-1", {
    incarnation: 2 ** 40,
    standing: "suspect",
    accusers: [parseNodeId("eu-1")],
    description: undefined,
  }),
  newsOf("ap-1", { standing: "left", evictions: 3 }),
];

describe("membership news", () => {
  test("are unchanged after encoding and decoding", () => {
    expect(decodeMemberUpdates(encodeMemberUpdates(NEWS))).toEqual(NEWS);
    expect(decodeMemberUpdates(encodeMemberUpdates([]))).toEqual([]);
  });

  test("may contain unknown fields of a later version, which are ignored", () => {
    const plain = encodeMemberUpdates([newsOf("eu-1")]);
    const described = new ByteWriter().writeVarint(1).writeString("eu-1").writeVarint(1).writeVarint(0);
    const [known] = decodeMemberUpdates(plain);
    const description = plain.subarray(plain.length - (plain.at(10) ?? 0));
    described
      .writeVarint(0)
      .writeVarint(0)
      .writeBytes(Buffer.concat([description, Buffer.from("more")]));

    expect(decodeMemberUpdates(described.finish())).toEqual([known]);
  });

  test.each([
    ["of more members than there may be", new ByteWriter().writeVarint(MEMBERS_MAX + 1).finish()],
    ["of a node without a name", new ByteWriter().writeVarint(1).writeString("").finish()],
    [
      "of a standing that nobody knows",
      new ByteWriter().writeVarint(1).writeString("x").writeVarint(1).writeVarint(9).finish(),
    ],
    ["that end early", encodeMemberUpdates(NEWS).subarray(0, 40)],
    ["that go on after their end", Buffer.concat([encodeMemberUpdates(NEWS), Buffer.from([0])])],
  ])("%s are refused", (_, bytes) => {
    expect(() => decodeMemberUpdates(bytes)).toThrow(MalformedBytesError);
  });

  test("have the same digest in any order, and another when a member's state differs", () => {
    const digest = digestOfMembers(NEWS);
    const [first, second, third] = NEWS;
    if (first === undefined || second === undefined || third === undefined) throw new Error("three");

    expect(digest).toHaveLength(16);
    expect(digestOfMembers([third, { ...second, accusers: [] }, first])).toEqual(digest);
    expect(digestOfMembers([first, { ...second, incarnation: 1 }, third])).not.toEqual(digest);
    expect(digestOfMembers([first, { ...second, standing: "dead" }, third])).not.toEqual(digest);
    expect(digestOfMembers([first, second, { ...third, evictions: 4 }])).not.toEqual(digest);
  });
});
