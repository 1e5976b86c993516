import { describe, expect, test } from "vitest";
import { endOf, mergeSsoUser, type Person, type SsoLogin } from "../../../../shared/auth/person.ts";
import { admissionBy, claimsToRecord } from "../../../../shared/auth/person-admission.ts";
import type { SsoSection } from "../../../../shared/auth/sso-section.ts";

const CLIENT = { issuer: "https://id.test", clientId: "meridian" };
const SETTINGS = { ...CLIENT, require: { email: ["*@a.test", "*@b.test"], groups: ["ops", "dev"] } };
const LOGIN = { id: "1", startedMs: 0, expiresMs: 8 * 3_600_000, keyId: "", hasMetRequire: true };

function personWith(login: SsoLogin, keys: Partial<Person> = {}): Person {
  const history = { lastLoginMs: 0, droppedUpToMs: -1, after: {} };
  return { issuer: CLIENT.issuer, subject: "1", groups: ["ops"], logins: [login], ...history, ...keys };
}

function admit(person: Person, change: Partial<SsoSection>, ofNodes: readonly SsoSection[] = []): Person {
  const providers = ofNodes.map((sso) => ({ sso }));
  return admissionBy({ kind: "on", versions: [{ ...SETTINGS, ...change }] }, providers)(person);
}

const holds = ({ logins }: Person): boolean => logins.some(({ isEnded }) => isEnded !== true);

describe.each<[string, Partial<SsoSection>, boolean, boolean]>([
  ["nothing", {}, true, true],
  ["the issuer's trailing slash", { issuer: "https://id.test/" }, true, true],
  ["require to a wider pattern", { require: { email: "*.test" } }, true, true],
  ["require to the person's group", { require: { groups: "ops" } }, true, true],
  ["require to the person's domain", { require: { email: "*@a.test" } }, true, false],
  ["require to another group", { require: { groups: "dev" } }, false, false],
  ["require to another domain", { require: { email: "*@b.test" } }, false, false],
  ["require to a claim that was not recorded", { require: { hd: "*" } }, false, false],
  ["require to a claim named like a property", { require: { constructor: "*" } }, false, false],
  ["the issuer", { issuer: "https://id.test/other" }, false, false],
  ["the client", { clientId: "another" }, false, false],
  ["the groups' claim", { groupsClaim: "roles" }, false, false],
])("a change of %s", (_, change, keepsLogin, keepsOldLogin) => {
  test(`${keepsLogin ? "keeps" : "ends"} a login`, () => {
    const evidence = { clientId: "meridian", claims: { email: ["alice@a.test"] } };

    expect(holds(admit(personWith({ ...LOGIN, evidence }, { groupsClaim: "groups" }), change))).toBe(keepsLogin);
  });

  test(`${keepsOldLogin ? "keeps" : "ends"} a login of release 0.8.0, also once the nodes' keys are gone`, () => {
    const recorded = admit(personWith(LOGIN), {}, [SETTINGS]);

    expect(holds(admit(personWith(LOGIN), change, [SETTINGS]))).toBe(keepsOldLogin);
    expect(holds(admit(recorded, change))).toBe(keepsOldLogin);
  });
});

test.each<[string, readonly SsoSection[], boolean]>([
  ["a wider require", [SETTINGS, { ...CLIENT, require: { email: "*" } }], true],
  ["a require of other claims", [SETTINGS, { ...CLIENT, require: { hd: "a.test" } }], true],
  ["another client", [SETTINGS, { ...SETTINGS, clientId: "another" }], true],
  ["no require", [SETTINGS, CLIENT], false],
  ["unknown settings", [], true],
])("a login of release 0.8.0 ends if a node with %s may have admitted it", (_, ofNodes, hasMetRequire) => {
  expect(holds(admit(personWith({ ...LOGIN, hasMetRequire }), {}, ofNodes))).toBe(false);
});

test("a person of another issuer is in no group", () => {
  expect(admit(personWith(LOGIN), { issuer: "https://other.test" }, [SETTINGS]).groups).toEqual([]);
});

test("concurrent versions of a person keep the recorded evidence and the earliest end, in any order", () => {
  const versions = [{ session: "1h" }, { session: "2h" }].map((change) => admit(personWith(LOGIN), change, [SETTINGS]));
  versions.push(personWith(LOGIN));

  for (const order of [versions, versions.toReversed()]) {
    const merged = mergeSsoUser(order);
    expect(merged?.logins.map(endOf)).toEqual([3_600_000]);
    expect(merged && holds(admit(merged, {}))).toBe(true);
  }
});

test("a login records only the required claims, and of a long one only the pattern that it matched", () => {
  const roles = Array.from({ length: 100 }, (_, index) => `role-${index}`);
  const claims = { hd: "a.test", phone: "1", groups: ["ops"], roles, nested: { a: "b" } };
  const required = ["hd", "groups", "roles", "nested", "absent"].map((name) => [name, ["x", "role-9*"]] as const);

  expect(claimsToRecord(claims, required)).toEqual({ hd: ["a.test"], roles: ["role-9*"], nested: [], absent: [] });
});
