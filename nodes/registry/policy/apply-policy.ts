/** Replaces the cluster's policy. */

import type { NodeId, Region } from "../../../shared/cluster/identity.ts";
import type { CausalToken } from "../../../shared/crdt/causal-token.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { storedTextOf } from "../../../shared/policy/added-keys.ts";
import type { Policy, PolicyView } from "../../../shared/policy/policy.ts";
import { readPolicy } from "../../../shared/policy/read-policy.ts";
import {
  historyName,
  POLICY,
  POLICY_HISTORY,
  POLICY_NAME,
  policyVersionsOf,
  revisionOf,
  type StoredPolicy,
} from "../../../shared/policy/stored-policy.ts";
import { formatMistake } from "../../../shared/yaml/problem.ts";
import type { YamlDocument } from "../../../shared/yaml/read-yaml.ts";
import type { Accounts } from "../../cluster/accounts/accounts.ts";
import { otherMembers } from "../../cluster/membership/other-members.ts";
import { expectNoOutdatedMembers, type MemberSources } from "../../cluster/membership/outdated-members.ts";
import { type SyncBarrierDeps, syncBarrier } from "../../cluster/policy/sync-barrier.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

export type ApplyPolicyRequest = {
  readonly text: string;
  readonly actor: string;
  /** Refuses the change unless this is still the revision in force. */
  readonly ifRevision?: string | undefined;
  readonly rollbackOf?: number;
};

export type AppliedPolicy = {
  readonly version: number;
  readonly isChanged: boolean;
  readonly token: CausalToken | undefined;
};

export type ApplyPolicyDeps = MemberSources &
  SyncBarrierDeps & {
    readonly metadata: Metadata;
    readonly accounts: Pick<Accounts, "auditLog">;
    readonly policy: PolicyView;
  };

const CONFIRM_TIMEOUT_MS = 3_000;

export class ApplyPolicy {
  readonly #deps: ApplyPolicyDeps;

  constructor(deps: ApplyPolicyDeps) {
    this.#deps = deps;
  }

  /** Lists the regions that a policy may name, sorted. */
  regions(): readonly Region[] {
    const { metadata, directory, membership } = this.#deps;
    return [...new Set([metadata.self, ...otherMembers(directory, membership)].map(({ region }) => region))].toSorted();
  }

  /** @throws {RegistryError} `UNSUPPORTED` (400), with `mistakes` by line in its detail. */
  validate(text: string): YamlDocument<Policy> {
    const read = readPolicy(text, this.regions());
    if (read.kind === "valid") return read;
    const message = read.mistakes.map((mistake) => formatMistake("policy", mistake)).join("; ");
    throw new RegistryError("UNSUPPORTED", { mistakes: read.mistakes }, { status: 400, message });
  }

  /** Returns the policy that `text` describes, or without it the one in force. @throws as `validate` does. */
  draftOrCurrent(text: string | undefined): Policy {
    return text === undefined ? this.#deps.policy.current() : this.validate(text).value;
  }

  /** Waits briefly for the other members to have the policy, and returns those that have not confirmed it. */
  async awaitMembers(signal: AbortSignal): Promise<readonly NodeId[]> {
    return await syncBarrier(this.#deps, CONFIRM_TIMEOUT_MS, signal);
  }

  /**
   * Replaces every version that is known here, which settles a conflict. The text in force makes no new version.
   * @throws {RegistryError} as `validate` does; 409 while a member is outdated; 412 when `ifRevision` is not in force.
   */
  async run({ text: written, actor, ifRevision, rollbackOf }: ApplyPolicyRequest): Promise<AppliedPolicy> {
    const { metadata } = this.#deps;
    expectNoOutdatedMembers(this.#deps, "apply the policy");
    const { text, value } = this.validate(written);
    const storedText = storedTextOf(text, value.document);
    if (storedText.extended !== undefined) {
      const { keys, protocol } = storedText.extended;
      expectNoOutdatedMembers(this.#deps, `apply a policy with ${keys.join(", ")}`, protocol);
    }

    const { result, token } = await metadata.transact(actor, async (transaction) => {
      const versions = policyVersionsOf(await transaction.document(POLICY, POLICY_NAME));
      if (ifRevision !== undefined && ifRevision !== revisionOf(versions)) {
        const message = "the policy was changed meanwhile; look at it, and try again";
        throw new RegistryError("UNSUPPORTED", { revision: revisionOf(versions) }, { status: 412, message });
      }
      const [winner] = versions;
      if (winner !== undefined && versions.every((one) => one.text === text)) {
        return { version: winner.version, isChanged: false };
      }

      const version = Math.max(0, ...versions.map((one) => one.version)) + 1;
      const stored: StoredPolicy = {
        version,
        ...storedText,
        ...(rollbackOf === undefined ? {} : { rollbackOf }),
        ...(winner === undefined ? {} : { parent: historyName(winner.version, winner.dot.origin) }),
      };
      await transaction.putDocument(POLICY_HISTORY, historyName(version, metadata.self.origin), stored);
      await transaction.putDocument(POLICY, POLICY_NAME, stored);
      const action = rollbackOf === undefined ? "policy.apply" : "policy.rollback";
      await this.#deps.accounts.auditLog.append(transaction, { action, subject: `version ${version}` });
      return { version, isChanged: true };
    });
    return { ...result, token };
  }
}
