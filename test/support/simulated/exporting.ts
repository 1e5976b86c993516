/** Pushes images in a simulated cluster, and reads the state of its exports. */
import type { PushManifestRequest } from "../../../nodes/registry/manifests/push-manifest.ts";
import type { SyncRuleJson } from "../../../shared/api/sync.ts";
import { invariant } from "../../../shared/invariant.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { type Content, config, image, layer } from "../fixtures/oci-fixtures.ts";
import { type Member, SIGNAL, type SimCluster } from "./sim-cluster.ts";

export const TO = "https://other.test/mirror";
export type Built = readonly [Content, readonly Content[]];

export function built(seed: string): Built {
  const [own, parts] = [config(seed), [layer(seed)]];
  return [image({ config: own, layers: parts }), [own, ...parts]];
}

export function pushRequest(repo: string, reference: string, bytes: Uint8Array): PushManifestRequest {
  const name = { repo: parseRepositoryName(repo), reference: parseReference(reference), tags: [] };
  const precondition = { oneOf: undefined, noneOf: undefined };
  return { ...name, bytes, contentType: undefined, precondition, actor: "test" };
}

/** `name` is `REPOSITORY` or `REPOSITORY:TAG`. */
export async function push(member: Member, name: string, [{ bytes, digest }, parts]: Built): Promise<string> {
  const [repo = "", reference = digest] = name.split(":");
  for (const part of parts) await member.upload(repo, part.bytes);
  await member.run(async ({ pushManifest }) => await pushManifest.run(pushRequest(repo, reference, bytes), SIGNAL));
  return digest;
}

export async function statusAt(member: Member): Promise<SyncRuleJson> {
  const [rule] = (await member.run(async ({ describeSync }) => await describeSync.status(SIGNAL))).rules;
  invariant(rule !== undefined, "the policy has a rule");
  return rule;
}

export function tagsAt({ target }: SimCluster): Record<string, string> {
  return Object.fromEntries(target.tags);
}

/** Returns the node that has last written to the target, and another. */
export function writerAndOther({ target, members }: SimCluster): readonly [Member, Member] {
  const name = target.requests.findLast(({ call }) => call === "putManifest")?.node;
  const [writer, other] = [members.find((one) => one.name === name), members.find((one) => one.name !== name)];
  invariant(writer !== undefined && other !== undefined, "one of several nodes has exported");
  return [writer, other];
}
