/** Whom the verifier admits by one or several versions of the `oidc` section. */
import { expect, test } from "vitest";
import { Prng } from "../../../../cluster-sim/prng.ts";
import { OidcVerifier } from "../../../../nodes/http/auth/oidc.ts";
import { matchesClaim } from "../../../../shared/auth/claim-pattern.ts";
import { credentialIdsOf, rulesInForce } from "../../../../shared/auth/oidc-in-force.ts";
import type { OidcSectionRule } from "../../../../shared/auth/oidc-section.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";
import { JOB_ISSUER, newJobKey } from "../../../support/security/job-tokens.ts";

const key = newJobKey("1");
const rule = (name: string, claims: Record<string, string>): OidcSectionRule => ({
  ...JOB_ISSUER,
  jwks: { keys: [key.jwk] },
  name,
  claims,
});
const [MAIN, API, FORK, ANY] = [
  rule("release", { repo: "api", ref: "main" }),
  rule("release", { repo: "api" }),
  rule("guest", { ref: "fork" }),
  rule("job", { repo: "*" }),
];
const unavailable = () => new RegistryError("UNAVAILABLE");
const isDown = async (): Promise<never> => await Promise.reject(unavailable());
const verifier = new OidcVerifier({ current: isDown, latest: isDown, unavailable });

function inForce(contents: readonly unknown[], localNames: readonly string[] = []) {
  return rulesInForce({ revision: "1", versions: contents.map((content) => ({ content })) }, new Set(localNames));
}

async function accountOf(claims: object, { credentials }: ReturnType<typeof inForce>): Promise<string | undefined> {
  const all = credentials.map((one) => ({ ...one, name: one.oidc.name, kind: "oidc" as const }));
  const result = await verifier.verify(key.token(claims), all, Date.now());
  return "reason" in result ? undefined : result.name;
}

test("concurrent versions admit exactly the tokens that each admits as the same account", async () => {
  const prng = new Prng(1);
  const outcomes = new Set<string | undefined>();
  for (let round = 0; round < 60; round += 1) {
    const versions = Array.from({ length: prng.integer(2, 3) }, () => {
      const rules = [MAIN, API, FORK, ANY].filter(() => prng.chance(0.7));
      return prng.chance(0.3) ? rules.toReversed() : rules;
    });
    for (const claims of ["api", "web"].flatMap((repo) => ["main", "fork"].map((ref) => ({ repo, ref })))) {
      const names = versions.map((rules) => rules.find((one) => matchesClaim(one.claims, claims))?.name);
      const wanted = new Set(names).size === 1 ? names[0] : undefined;
      expect([versions, claims, await accountOf(claims, inForce(versions))]).toEqual([versions, claims, wanted]);
      outcomes.add(wanted);
    }
  }
  expect(outcomes.size).toBe(4);
});

test("of concurrent versions of a rule, the shorter session and the common grants hold, in new sessions only", () => {
  const wide = { ...API, session: "8h", grants: [{ allow: ["pull", "push"], match: "a" }] };
  const strict = { ...API, session: "10m", grants: [{ allow: ["pull"], match: "a" }] };
  const [before] = inForce([[wide]]).credentials;

  const [after] = inForce([[wide], [strict]]).credentials;

  expect(after?.oidc).toMatchObject({ session: "600s", grants: strict.grants });
  expect(after?.id).not.toBe(before?.id);
  expect(inForce([[wide], [wide, FORK]]).credentials[0]?.id).toBe(before?.id);
});

test("of concurrent versions, one with an earlier, stricter rule ends the sessions, whichever is the latest", () => {
  const idIn = (...contents: OidcSectionRule[][]) => inForce(contents).credentials.at(-1)?.id;

  expect([idIn([API], [FORK, API]), idIn([FORK, API], [API])]).not.toContain(idIn([API]));
  expect(idIn([FORK, API], [FORK, MAIN, API])).toBe(idIn([API]));
});

test.for([
  ["has an unknown key", { ...FORK, notBefore: "2030" }, []],
  ["has no usable key", { ...FORK, jwks: { keys: [{ kty: "future" }] } }, []],
  ["has a user's name", FORK, ["guest"]],
] as const)("a rule that %s denies what it matches, and nothing else", async ([, unusable, localNames]) => {
  const rules = inForce([[MAIN, unusable, ANY]], localNames);

  expect(await accountOf({ repo: "web", ref: "fork" }, rules)).toBeUndefined();
  expect(await accountOf({ repo: "web", ref: "main" }, rules)).toBe("job");
  expect(rules.unusable).toMatchObject([{ name: "guest" }]);
});

test("a rule of which nothing can be read denies all that comes to it", async () => {
  const rules = inForce([[MAIN, "future", ANY]]);

  expect(await accountOf({ repo: "api", ref: "main" }, rules)).toBe("release");
  expect(await accountOf({ repo: "web" }, rules)).toBeUndefined();
});

test("while a rule's keys are unavailable, a later rule of its account counts only if it grants no more", async () => {
  const { jwks: _, ...discovered } = API;
  const wider = { ...API, grants: [{ allow: ["push"], match: "prod" }] };

  expect(await accountOf({ repo: "api" }, inForce([[discovered, API]]))).toBe("release");
  await expect(accountOf({ repo: "api" }, inForce([[discovered, wider]]))).rejects.toThrow(RegistryError);
});

test("a rule keeps its sessions if it is only written otherwise or gains grants", () => {
  const granted: OidcSectionRule = { ...MAIN, grants: [{ allow: ["pull"], match: "a" }] };
  const keeps = (before: OidcSectionRule, after: OidcSectionRule): boolean => {
    const { credentials } = inForce([[before]]);
    return Object.values(credentialIdsOf([after], credentials, "2"))[0]?.[0] === credentials[0]?.id;
  };

  expect(keeps(MAIN, { ...MAIN, claims: { ref: "main", repo: "api" }, session: "60m" })).toBe(true);
  expect([keeps(MAIN, granted), keeps(granted, MAIN)]).toEqual([true, false]);
  expect([keeps(API, MAIN), keeps(MAIN, { ...MAIN, session: "5m" })]).toEqual([false, false]);
});

const ORG: OidcSectionRule = { ...rule("org", { repo: "acme/*" }), grants: [{ allow: ["pull", "push"], match: "a" }] };
const WEB: OidcSectionRule = { ...ORG, claims: { repo: "acme/web" } };
const STRICT: OidcSectionRule = { ...WEB, grants: [{ allow: ["pull"], match: "a" }] };
const strictFor = (repo: string): OidcSectionRule => ({ ...STRICT, claims: { repo } });
const { jwks: _jwks, ...DISCOVERED } = STRICT;

test.for<[string, boolean, OidcSectionRule[], OidcSectionRule[]]>([
  ["a new earlier rule has fewer grants", false, [ORG], [STRICT, ORG]],
  ["a new earlier rule has another name", false, [ORG], [{ ...WEB, name: "other" }, ORG]],
  ["a new earlier rule has a shorter session", false, [ORG], [{ ...WEB, session: "0s" }, ORG]],
  ["a new earlier rule names another claim", false, [ORG], [FORK, ORG]],
  ["a new earlier rule has an overlapping pattern", false, [ORG], [strictFor("*/web"), ORG]],
  ["a new earlier rule may discover the same key", false, [ORG], [DISCOVERED, ORG]],
  ["a stricter rule moves before it", false, [ORG, STRICT], [STRICT, ORG]],
  ["an earlier rule is widened", false, [STRICT, ORG], [strictFor("acme/w*"), ORG]],
  ["an earlier rule that gave as much is tightened", false, [WEB, ORG], [STRICT, ORG]],
  ["a new earlier rule gives as much", true, [ORG], [{ ...WEB, session: "2h" }, ORG]],
  ["a new earlier rule has another issuer", true, [ORG], [{ ...STRICT, issuer: "https://other.test" }, ORG]],
  ["a new earlier rule has another audience", true, [ORG], [{ ...STRICT, audience: "other" }, ORG]],
  ["a new earlier rule has another key", true, [ORG], [{ ...STRICT, jwks: { keys: [newJobKey("1").jwk] } }, ORG]],
  ["new earlier rules are for other owners", true, [ORG], [strictFor("ops/web"), strictFor("acme-*"), ORG]],
  ["a stricter rule is appended", true, [ORG], [ORG, STRICT]],
  ["an earlier rule stays", true, [STRICT, ORG], [STRICT, ORG]],
  ["an earlier rule is narrowed", true, [strictFor("acme/w*"), ORG], [STRICT, ORG]],
])("when %s, a rule keeps its sessions: %s", ([, isKept, before, after]) => {
  const { credentials } = inForce([before]);
  const id = inForce([[ORG]]).credentials[0]?.id ?? "";

  expect(
    Object.values(credentialIdsOf(after, credentials, "2"))
      .flat()
      .includes(id),
  ).toBe(isKept);
});

test("a move from the nodes keeps a rule's sessions only if each node that has it had the stricter rule before it", () => {
  const { credentials } = inForce([[STRICT, ORG]]);
  const rules = credentials.map(({ oidc }) => oidc);
  const idWith = (other: typeof rules) =>
    Object.values(credentialIdsOf([STRICT, ORG], credentials, "", [rules, other]))[1];

  expect([idWith(rules), idWith([])]).toEqual([[credentials[1]?.id], [credentials[1]?.id]]);
  expect(idWith(rules.slice(1))).not.toContain(credentials[1]?.id);
});
