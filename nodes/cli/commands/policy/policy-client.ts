/** The API client that the policy commands share. */

import {
  POLICIES_API,
  type PolicyPlanJson,
  type PolicyStateJson,
  type PolicyVersionJson,
} from "../../../../shared/api/policies.ts";
import { isRegion } from "../../../../shared/cluster/identity.ts";
import { isEmptyInPlaceOfRules } from "../../../../shared/policy/empty-policy.ts";
import { POLICY_SCHEMA, parsePolicy } from "../../../../shared/policy/policy.ts";
import { readYaml } from "../../../../shared/yaml/read-yaml.ts";
import type { ServerOptions } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { createCountLine } from "../../terminal/progress.ts";
import type { Session } from "../../terminal/session.ts";
import { emptyPolicyError, parsePolicyFile, readPolicyFile } from "./policy-file.ts";

export class PolicyClient {
  readonly api: ManagementClient;
  /** The policy when the command began. */
  readonly state: PolicyStateJson;
  readonly #session: Session;

  private constructor(api: ManagementClient, state: PolicyStateJson, session: Session) {
    this.api = api;
    this.state = state;
    this.#session = session;
  }

  static async open(options: ServerOptions, session: Session): Promise<PolicyClient> {
    const api = await findServer(options, session);
    return new PolicyClient(api, await api.request(POLICIES_API.state, {}, session.signal), session);
  }

  /**
   * Reads a policy from a file, or stdin for `-`. Validates it against the cluster's regions.
   * @throws {CliError}
   */
  async readDraft(file: string): Promise<string>;
  async readDraft(file: string | undefined): Promise<string | undefined>;
  async readDraft(file: string | undefined): Promise<string | undefined> {
    if (file === undefined) return undefined;
    const draft = await readPolicyFile(file, this.#session);
    const { regions, formerRegions, current, conflicts } = this.state;
    const inForce = [current, ...conflicts].flatMap((version) => version?.text ?? []);
    if (isEmptyInPlaceOfRules(draft.text, inForce)) throw emptyPolicyError(file);
    const old = readYaml(current?.text ?? "{}", POLICY_SCHEMA);
    parsePolicyFile(draft, regions.filter(isRegion), {
      formerRegions,
      inForce: old.kind === "valid" ? parsePolicy(old.value) : undefined,
      isStored: inForce.includes(draft.text),
    });
    return draft.text;
  }

  async version(version: string): Promise<PolicyVersionJson> {
    return await this.api.request(POLICIES_API.version, { query: { version } }, this.#session.signal);
  }

  async plan(text: string | undefined, isQuiet = false, rollbackTo?: string): Promise<PolicyPlanJson> {
    const progress = createCountLine(this.#session, isQuiet);
    return await this.api.request(
      POLICIES_API.plan,
      { json: { text }, query: { rollbackTo }, progress },
      this.#session.signal,
    );
  }
}

export function selectorOf({ version, node }: PolicyVersionJson): string {
  return `${version}@${node}`;
}
