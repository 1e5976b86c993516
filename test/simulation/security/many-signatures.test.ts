/** Junk signatures may delay a pull, but the work is done once, and a valid signature is never missed. */
import { expect, test } from "vitest";
import type { Digest } from "../../../shared/oci/digest.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { parseReference } from "../../../shared/oci/reference.ts";
import type { PolicyDocument } from "../../../shared/policy/policy.ts";
import {
  config,
  content,
  type DescriptorFields,
  descriptorOf,
  image,
  index,
} from "../../support/fixtures/oci-fixtures.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import { alpineWithMusl, type Pushable } from "../../support/security/trivy-data.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { LAZY, tag } from "../placement/placing.ts";
import { push, REPO } from "./scanning-cluster.ts";

const [trusted, other] = [new Signer(), new Signer()];
const [IMAGE, PARTS] = alpineWithMusl("1");
const VALID = trusted.sign(IMAGE.digest);
const TOO_MANY = "the image has too many signatures to check at once";

async function gated(nodes: readonly string[], policy: PolicyDocument = {}) {
  const cluster = await SimCluster.start(nodes);
  await cluster.apply({ replication: [LAZY], security: [{ match: "**", signedBy: [trusted.publicKey] }], ...policy });
  const eu = cluster.at("eu-1");
  return { cluster, eu, digest: await push(eu, [IMAGE, PARTS]) };
}

function layersOf([{ bytes }]: Pushable): DescriptorFields[] {
  const { layers }: { layers: DescriptorFields[] } = JSON.parse(bytes.toString());
  return layers;
}

function junk(count: number): Pushable[] {
  return Array.from({ length: count }, () => other.sign(IMAGE.digest));
}

/** Each has a payload of its own, which another region has to fetch. */
function junkWithPayloads(count: number): Pushable[] {
  return Array.from({ length: count }, (_, at) => {
    const payload = content(`${VALID[1][1].bytes.toString()}${" ".repeat(20_000 + at)}`, VALID[1][1].mediaType);
    return [image({ layers: [payload] }), [VALID[1][0], payload]];
  });
}

async function attach(member: Member, signatures: readonly Pushable[], as: "tag" | "referrer"): Promise<void> {
  const blobs = new Map(signatures.flatMap(([, parts]) => parts).map((part) => [part.digest, part]));
  for (const { bytes } of [config(IMAGE.digest), ...blobs.values()]) await member.upload(REPO, bytes);
  const fields = as === "tag" ? {} : { subject: descriptorOf(IMAGE) };
  const { bytes } = image({ config: config(IMAGE.digest), layers: signatures.flatMap(layersOf), fields });
  await (as === "tag" ? tag(member, `${REPO}:${signatureTag(IMAGE.digest)}`, bytes) : member.putManifest(REPO, bytes));
}

async function pulls(member: Member, digest: Digest, count = 1): Promise<string[]> {
  const answers = await member.run(async ({ pullManifest }) => {
    const pull = async (): Promise<string> =>
      await pullManifest.run(REPO, parseReference(digest)).then(() => "served", messageOf);
    return await Promise.all(Array.from({ length: count }, pull));
  });
  return [...new Set(answers)];
}

/** Each verification has a turn of the event loop to itself, which is a timer. */
async function turnsOf(member: Member, work: () => Promise<unknown>): Promise<number> {
  const before = member.timersFired;
  await work();
  return member.timersFired - before;
}

test("concurrent pulls share one check, which finds a valid signature behind many others, one in each turn", async () => {
  const { eu, digest } = await gated(["eu-1"]);
  await attach(eu, [...junk(200), VALID], "tag");

  const turns = await turnsOf(eu, async () => expect(await pulls(eu, digest, 20)).toEqual(["served"]));

  expect(turns).toBeGreaterThan(200);
  expect(turns).toBeLessThan(250);
});

test("a signature is verified once, although more signatures arrive and the layers are pulled too", async () => {
  const { eu, digest } = await gated(["eu-1"]);
  const signatures = junk(200);
  await attach(eu, signatures, "tag");
  expect(await pulls(eu, digest)).toEqual([expect.stringContaining("no valid cosign signature")]);
  await attach(eu, [...signatures, VALID], "tag");

  const turns = await turnsOf(eu, async () => {
    expect(await pulls(eu, digest)).toEqual(["served"]);
    await eu.pull(REPO, PARTS[1].bytes);
  });

  expect(turns).toBeLessThan(50);
});

test("a signature that has passed is tried first, wherever a pusher moves it", async () => {
  const { eu, digest } = await gated(["eu-1"]);
  await attach(eu, [VALID], "tag");
  await pulls(eu, digest);
  await attach(eu, [...junk(200), VALID], "tag");

  expect(await turnsOf(eu, async () => expect(await pulls(eu, digest)).toEqual(["served"]))).toBeLessThan(50);
});

test.each(["itself", "its index"])("junk that follows an image's signature on %s is not verified", async (signed) => {
  const { cluster, eu, digest } = await gated(["eu-1"]);
  if (signed === "itself") {
    await attach(eu, [VALID], "referrer");
  } else {
    const [signature, parts] = trusted.sign(await eu.putManifest(REPO, index([IMAGE]).bytes));
    for (const { bytes } of parts) await eu.upload(REPO, bytes);
    await tag(eu, `${REPO}:${signatureTag(index([IMAGE]).digest)}`, signature.bytes);
  }
  await cluster.world.runFor(1_000);
  await attach(eu, junk(300), "tag");
  for (let at = 0; at < 30; at += 1) await attach(eu, junk(20), "referrer");

  expect(await turnsOf(eu, async () => expect(await pulls(eu, digest)).toEqual(["served"]))).toBeLessThan(100);
});

test("a check that runs out of time says so, and the next pulls go on until they reach the valid signature", async () => {
  const { cluster, eu, digest } = await gated(["eu-1", "ap-1"]);
  await attach(eu, [...junkWithPayloads(150), VALID], "tag");
  await cluster.world.runFor(2_000);

  const answers: string[] = [];
  while (answers.at(-1) !== "served" && answers.length < 6) answers.push(...(await pulls(cluster.at("ap-1"), digest)));

  expect([answers[0], answers.at(-1)]).toEqual([expect.stringContaining(TOO_MANY), "served"]);
});

test("the guard of an immutable image verifies one signature in each turn, and none twice", async () => {
  const { eu } = await gated(["eu-1"], { immutable: [{ match: "**", tags: "v*" }] });
  await tag(eu, `${REPO}:v1`, IMAGE.bytes);
  await attach(eu, [...junk(200), VALID], "tag");
  const replace = async (): Promise<void> =>
    await expect(attach(eu, junk(1), "tag")).rejects.toThrow("v1 is immutable");

  expect(await turnsOf(eu, replace)).toBeGreaterThan(200);
  expect(await turnsOf(eu, replace)).toBeLessThan(50);
});
