/** Applies random `oidc` sections at any member, and checks that no node admits more than the concurrent ones all do. */
import type { Node } from "../../nodes/node.ts";
import { matchesClaim } from "../../shared/auth/claim-pattern.ts";
import type { RuleCredential } from "../../shared/auth/oidc-in-force.ts";
import type { OidcSectionRule } from "../../shared/auth/oidc-section.ts";
import type { Dot, VersionVector } from "../../shared/crdt/version-vector.ts";
import type { Findings } from "../model/findings.ts";
import type { World } from "../world.ts";
import { applyFile } from "./access-files.ts";

const ISSUER = { issuer: "https://ci.test", audience: "registry" };
/** They overlap, so that their order decides. */
const RULES: readonly OidcSectionRule[] = [
  { ...ISSUER, claims: { repo: "api", ref: "main" }, name: "release" },
  { ...ISSUER, claims: { repo: "api" }, name: "release" },
  { ...ISSUER, claims: { ref: "fork" }, name: "guest" },
  { ...ISSUER, claims: { repo: "*" }, name: "job" },
];
const TOKENS = ["api", "web"].flatMap((repo) => ["main", "fork"].map((ref) => ({ repo, ref })));

type Edit = {
  readonly rules: readonly OidcSectionRule[];
  readonly by: Dot;
  /** The edits that its node had, directly or through others. */
  readonly replaced: ReadonlySet<Edit>;
  /** The credentials that it took away, and with them their sessions. */
  readonly ended: ReadonlySet<string>;
};

export class OidcRules {
  readonly #world: World;
  /** By the claim of the last rule, which no token has. */
  readonly #edits = new Map<unknown, Edit>();
  /** By the edits in force, the credentials of the first node that was checked with them. */
  readonly #agreed = new Map<string, string>();

  constructor(world: World) {
    this.#world = world;
  }

  /** @throws {RegistryError} when the node refuses. */
  async editAndApply(node: Node, lastDot: () => Promise<Dot>): Promise<void> {
    const edit = `${node.self.node} at ${this.#world.nowMs}`;
    const prng = this.#world.prngFor(`oidc of ${edit}`);
    const kept = RULES.filter(() => prng.chance(0.7));
    const rules = [...(prng.chance(0.2) ? kept.toReversed() : kept), { ...ISSUER, claims: { edit }, name: "marker" }];
    const known = markersAt(node).flatMap((marker) => this.#edits.get(marker) ?? []);
    const replaced = new Set(known.flatMap((one) => [one, ...one.replaced]));
    const before = idsAt(node);
    await applyFile(node, "rules", { groups: new Map(), grants: [] }, { sections: { oidc: rules } });
    const ended = before.difference(idsAt(node));
    this.#edits.set(edit, { rules, replaced, ended, by: await lastDot() });
  }

  /** Returns how many edits are in force at the node, which has the ops `held`. */
  check(node: Node, held: VersionVector, findings: Findings): number {
    const known = [...this.#edits.values()].filter(({ by }) => held.includes(by));
    const inForce = known.filter((edit) => !known.some(({ replaced }) => replaced.has(edit)));
    // An apply whose node crashed before it answered may be in force too. Nothing says what it has replaced.
    if (inForce.length === 0 || !markersAt(node).every((marker) => this.#edits.has(marker))) return 0;
    const credentials = credentialsAt(node);
    for (const token of TOKENS) {
      const allowed = new Set(
        inForce.map(({ rules }) => rules.find(({ claims }) => matchesClaim(claims, token))?.name),
      );
      const [wanted, found] = [allowed.size === 1 ? [...allowed][0] : undefined, accountOf(token, credentials)];
      const what = () => `${node.self.node} admits ${JSON.stringify(token)} as ${found}, not as ${wanted}`;
      findings.expect(found === wanted, found === undefined ? "I22 liveness" : "ended access stays ended", what);
    }
    const revived = known.flatMap(({ ended }) => [...ended.intersection(idsAt(node))]);
    findings.expect(revived.length === 0, "ended access stays ended", () => `the sessions of ${revived.join()} work`);
    const text = JSON.stringify(credentials);
    const isAgreed = this.#agreed.getOrInsert(JSON.stringify(inForce.map(({ by }) => by)), text) === text;
    findings.expect(isAgreed, "I22 liveness", () => `${node.self.node} has other OIDC rules than its peers`);
    return inForce.length;
  }
}

function markersAt({ operations }: Node): readonly unknown[] {
  return operations.accessSections.list().oidc.versions.map((rules) => rules.at(-1)?.claims["edit"]);
}

function credentialsAt({ operations }: Node): readonly RuleCredential[] {
  const { credentials } = operations.accounts.directory.current;
  return credentials.flatMap(({ oidc, ...credential }) => (oidc === undefined ? [] : { ...credential, oidc }));
}

function idsAt(node: Node): ReadonlySet<string> {
  return new Set(credentialsAt(node).map(({ id }) => id));
}

/** Decides as `OidcVerifier` does, whose cryptography is not deterministic. A unit test gives that one random rules. */
function accountOf(token: object, credentials: readonly RuleCredential[]): string | undefined {
  const { oidc, allVersions = [] } = credentials.find((one) => matchesClaim(one.oidc.claims, token)) ?? {};
  return allVersions.every((version) => accountOf(token, version) === oidc?.name) ? oidc?.name : undefined;
}
