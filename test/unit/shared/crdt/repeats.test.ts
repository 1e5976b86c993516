import { expect, test } from "vitest";
import { parseNodeId, parseOrigin, parseRegion } from "../../../../shared/cluster/identity.ts";
import { decodeRegister, encodeRegister } from "../../../../shared/crdt/change.ts";
import { hlcAt } from "../../../../shared/crdt/hlc.ts";
import { type RegisterValue, registerOf, type Version } from "../../../../shared/crdt/register.ts";
import { digestOf } from "../../../../shared/oci/digest.ts";

const TAG = { kind: "tag", digest: digestOf(Buffer.from("image")) } as const;

function versionBy(actor: string, value: RegisterValue): Version {
  const author = { node: parseNodeId("eu-1"), region: parseRegion("eu"), actor };
  return { dot: { origin: parseOrigin("0000000000000001"), seq: 3 }, hlc: hlcAt(2), author, value };
}

test("to an earlier release, a repeated push is an ordinary one with a longer actor, so it keeps the mark", () => {
  const repeat = versionBy("ci", { ...TAG, repeats: hlcAt(1) });

  const stored = encodeRegister(registerOf(versionBy("ci (repeats 65536)", TAG)));

  expect(encodeRegister(registerOf(repeat))).toEqual(stored);
  expect(decodeRegister(stored).versions).toEqual([repeat]);
});

test.for([
  versionBy("ci (repeats 01)", TAG),
  versionBy("ci (repeats 99999999999999999999)", TAG),
  versionBy("retention: rule 1 (repeats 1)", { kind: "removed" }),
])("the actor $author.actor has no mark", (version) => {
  expect(decodeRegister(encodeRegister(registerOf(version))).versions).toEqual([version]);
});
