/** The policy in force at this node, parsed once for each change. */

import type { ClusterDocument } from "../../../shared/crdt/document.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { DEFAULT_POLICY, mergeConflicting, POLICY_SCHEMA, parsePolicy } from "../../../shared/policy/policy.ts";
import type { StoredPolicy } from "../../../shared/policy/stored-policy.ts";
import { POLICY, POLICY_NAME, policyVersionsOf, revisionOf } from "../../../shared/policy/stored-policy.ts";
import { readYaml } from "../../../shared/yaml/read-yaml.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

type Snapshot = {
  readonly document: ClusterDocument<StoredPolicy> | undefined;
  readonly policy: Policy;
  readonly revision: string;
  readonly hasConflict: boolean;
  readonly protocolMin: number;
};

export async function openPolicyView(metadata: Metadata, telemetry: Pick<Telemetry, "log">): Promise<PolicyView> {
  const documents = await DocumentView.open(metadata, POLICY);
  let last: Snapshot | undefined;
  const snapshot = (): Snapshot => {
    const document = documents.get(POLICY_NAME);
    if (last === undefined || last.document !== document) last = snapshotOf(document, telemetry);
    return last;
  };
  return {
    current: () => snapshot().policy,
    revision: () => snapshot().revision,
    wasApplied: () => snapshot().document !== undefined,
    hasConflict: () => snapshot().hasConflict,
    protocolMin: () => snapshot().protocolMin,
    onChange: (listener) => documents.onChange(listener),
  };
}

function snapshotOf(document: Snapshot["document"], telemetry: Pick<Telemetry, "log">): Snapshot {
  const versions = policyVersionsOf(document);
  const texts = new Set(versions.map(({ text }) => text));
  const policies = [...texts].flatMap((text) => {
    const read = readYaml(text, POLICY_SCHEMA);
    if (read.kind === "valid") return [parsePolicy(read.value)];
    telemetry.log("error", "this release cannot read the cluster's policy", { problem: read.mistakes[0]?.message });
    return [];
  });
  if (texts.size > 1) telemetry.log("warn", "concurrent edits of the policy conflict: see `meridian policy show`");
  const [winner, ...losers] = policies;
  return {
    document,
    policy: winner === undefined ? DEFAULT_POLICY : mergeConflicting(winner, losers),
    revision: revisionOf(versions),
    protocolMin: Math.max(0, ...versions.map(({ extended }) => extended?.protocol ?? 0)),
    // An unreadable policy counts too, because nothing is deleted or evicted during a conflict.
    hasConflict: texts.size > 1 || policies.length < texts.size,
  };
}
