import { expect, test } from "vitest";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import type { RecordedLogin } from "../../../nodes/cluster/accounts/person-logins.ts";
import { Authenticator } from "../../../nodes/http/auth/authenticator.ts";
import { SignOnInForce } from "../../../nodes/http/sso/sign-on-in-force.ts";
import { PEOPLE } from "../../../shared/auth/person.ts";
import type { SsoSection } from "../../../shared/auth/sso-section.ts";
import { encodeCausalToken } from "../../../shared/crdt/causal-token.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, credentialsOf, startPair } from "./secure-cluster.ts";

const HOUR_MS = 3_600_000;
const CLIENT = { issuer: "https://id.test", clientId: "meridian" };
const admitting = (...teams: string[]): SsoSection => ({ ...CLIENT, require: { team: teams } });

async function start(ofNodes?: SsoSection) {
  const config = { auth: { ...AUTH.auth, ...(ofNodes && { sso: ofNodes }) } };
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { config });
  const settle = async () => await cluster.world.runFor(15_000);
  await settle();
  return { cluster, eu: cluster.at("eu-1"), ap: cluster.at("ap-1"), settle };
}

async function apply(member: Member, settings?: SsoSection): Promise<void> {
  await member.run(async ({ accessSections }) => {
    const basedOn = accessSections.list().sso.revision;
    await accessSections.setSso("admin", { basedOn, force: true, ...(settings && { settings }) });
  });
}

/** Without `hasEvidence`, records the login as release 0.8.0 does. */
async function logIn(member: Member, team: string, hasEvidence = true): Promise<RecordedLogin> {
  const person = { issuer: CLIENT.issuer, subject: team, label: team, groups: [team] };
  const nowMs = member.clock.wallMs();
  const terms = { begunMs: nowMs, expiresMs: nowMs + 8 * HOUR_MS, keyId: "", hasMetRequire: true };
  const evidence = { clientId: CLIENT.clientId, claims: { team: [team] } };
  return await member.run(async ({ accounts: { personLogins } }) =>
    hasEvidence
      ? await personLogins.start({ ...person, groupsClaim: "groups" }, { ...terms, evidence })
      : await personLogins.start(person, terms),
  );
}

function holding(member: Member, ...logins: readonly RecordedLogin[]): readonly boolean[] {
  return logins.map(({ name, credentialId }) =>
    credentialsOf(member, name).some(
      ({ id, expiresMs = 0 }) => id === credentialId && member.clock.wallMs() < expiresMs,
    ),
  );
}

function signOnAt({ node, clock, telemetry }: Member, { world }: SimCluster): SignOnInForce {
  const timers = new SimTimers(world);
  const { accounts, secrets, policy, outcomes } = node.operations;
  const authenticator = new Authenticator({ accounts, clock, policy, outcomes, telemetry, timers, cluster: "" });
  const options = { advertisedUrls: [], httpFetch: async () => await Promise.reject(new Error("not called")) };
  return new SignOnInForce({ node: node.self.node, accounts, secrets, clock, telemetry, authenticator, options });
}

test("a region that was cut off ends the logins that it admitted meanwhile, and a later loosening revives none", async () => {
  const { cluster, eu, ap, settle } = await start();
  await apply(eu, admitting("a", "b"));
  await settle();

  const heal = cluster.isolate(ap);
  await apply(eu, admitting("a"));
  await expect(logIn(eu, "b")).rejects.toThrow("changed during this login");
  const logins = [await logIn(ap, "a"), await logIn(ap, "b")];
  heal();
  await settle();
  for (const node of [eu, ap]) expect(holding(node, ...logins)).toEqual([true, false]);

  await apply(eu, admitting("a", "b"));
  await settle();
  for (const node of [eu, ap]) expect(holding(node, ...logins)).toEqual([true, false]);
});

test("of concurrent sections a person must satisfy all, for the shorter session, which a longer one does not extend", async () => {
  const { cluster, eu, ap, settle } = await start();
  const heal = cluster.isolate(ap);
  await apply(eu, { ...admitting("a", "b"), session: "2m" });
  await apply(ap, admitting("b", "c"));
  const logins = [await logIn(eu, "a"), await logIn(ap, "b"), await logIn(ap, "c")];
  heal();
  await settle();
  for (const node of [eu, ap]) expect(holding(node, ...logins)).toEqual([false, true, false]);

  await apply(eu, admitting("b"));
  await cluster.world.runFor(120_000);
  for (const node of [eu, ap]) expect(holding(node, ...logins)).toEqual([false, false, false]);
});

test("concurrent sections with different clients admit nobody, and a login says so", async () => {
  const { cluster, eu, ap, settle } = await start();
  const heal = cluster.isolate(ap);
  await apply(eu, CLIENT);
  await apply(ap, { ...CLIENT, clientId: "another" });
  const login = await logIn(eu, "a");
  heal();
  await settle();

  expect(holding(eu, login)).toEqual([false]);
  await expect(signOnAt(eu, cluster).current()).rejects.toThrow("concurrent changes of the sso section differ");
});

test("a secret that was removed on the other side of a cut refuses new logins, and ends none", async () => {
  const { cluster, eu, ap, settle } = await start();
  await eu.run(
    async ({ manageSecrets }) =>
      await manageSecrets.set({ actor: "admin", name: "sso-client", value: "value" }, SIGNAL),
  );
  await settle();
  const heal = cluster.isolate(ap);
  await ap.run(async ({ manageSecrets }) => await manageSecrets.remove("admin", "sso-client"));
  await apply(eu, { ...CLIENT, clientSecret: "sso-client" });
  const login = await logIn(eu, "a");
  await signOnAt(eu, cluster).current();
  heal();
  await settle();

  await expect(signOnAt(eu, cluster).current()).rejects.toThrow("eu-1 lacks the secret that sso.clientSecret names");
  expect(eu.node.operations.secrets.list()).toMatchObject([{ name: "sso-client", write: undefined }]);
  expect(holding(ap, login)).toEqual([true]);
});

test("a login of release 0.8.0 outlasts the move of unchanged settings, and no longer needs the nodes' keys", async () => {
  const { eu, ap, settle } = await start(admitting("a", "b"));
  const login = await logIn(ap, "a", false);

  await apply(eu, admitting("b", "a"));
  await settle();

  for (const node of [eu, ap]) {
    expect(holding(node, login)).toEqual([true]);
    expect(accountsOf(node).directory.current.unrecordedPeople).toEqual([]);
  }
  await apply(eu, admitting("a"));
  expect(holding(eu, login)).toEqual([false]);
});

test("a login that arrives before the section that admitted it is refused, but not ended for good", async () => {
  const { eu, settle, write } = await startPair();
  await settle();
  await apply(eu, admitting("a"));
  const evidence = { clientId: CLIENT.clientId, claims: { team: ["b"] } };
  const seen = { origin: eu.node.self.origin, seq: 1 };
  for (const [name, dot] of Object.entries({ early: { ...seen, seq: 1_000_000 }, late: seen })) {
    const login = { id: "1", startedMs: eu.clock.wallMs(), expiresMs: 2e12, keyId: "", evidence };
    const logins = [{ ...login, sectionVersion: encodeCausalToken([dot]) }];
    const history = { lastLoginMs: login.startedMs, droppedUpToMs: 0, after: {} };
    await write(eu, PEOPLE, name, {
      issuer: CLIENT.issuer,
      subject: name,
      groups: [],
      groupsClaim: "groups",
      logins,
      ...history,
    });
  }
  await settle();
  const hasLogin = (name: string) => credentialsOf(eu, name).some(({ id }) => id === "1");
  expect(["early", "late"].map(hasLogin)).toEqual([false, false]);

  await apply(eu, admitting("a", "b"));

  expect(["early", "late"].map(hasLogin)).toEqual([true, false]);
});

test.each([1, 2])(
  "under random cuts and restarts, no ended login returns, and no admitted one ends (%i)",
  async (seed) => {
    const cluster = await SimCluster.start(["eu-1", "ap-1", "us-1"], { config: AUTH });
    const { world } = cluster;
    const [members, prng] = [["eu-1", "ap-1", "us-1"].map((name) => cluster.at(name)), world.prngFor(`sso ${seed}`)];
    await world.runFor(15_000);
    await apply(prng.pick(members), admitting("always", "a", "b"));
    await world.runFor(15_000);
    const logins: { readonly team: string; readonly login: RecordedLogin }[] = [];
    const ended = new Set<RecordedLogin>();

    for (let round = 0; round < 5; round += 1) {
      const heal = cluster.isolate(prng.pick(members));
      for (let step = 0; step < 8; step += 1) {
        const [member, team] = [prng.pick(members), prng.pick(["always", "a", "b"])];
        if (prng.chance(0.3)) await apply(member, admitting("always", team));
        const login = await logIn(member, team).catch(() => undefined);
        if (login !== undefined) logins.push({ team, login });
        await world.runFor(prng.pick([0, 50, 2_000]));
      }
      heal();
      const restarted = prng.pick(members);
      await restarted.stop();
      await restarted.start();
      await world.runFor(30_000);

      const { sso } = accountsOf(restarted).directory.current;
      const allowed = sso.kind === "on" ? sso.versions.map(({ require }) => [require?.["team"]].flat()) : [[]];
      for (const { team, login } of logins) {
        const answers = members.flatMap((member) => holding(member, login));
        const hasEnded = team !== "always" && answers[0] === false;
        if (hasEnded || !allowed.every((teams) => teams.includes(team))) ended.add(login);
        expect(answers).toEqual(members.map(() => !ended.has(login)));
      }
    }
    expect(ended.size).toBeGreaterThan(0);
  },
);
