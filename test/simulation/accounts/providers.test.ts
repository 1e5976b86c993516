import { expect, test } from "vitest";
import { SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf, credentialsOf, hashesOf } from "./secure-cluster.ts";

const RULE = { name: "job", issuer: "https://issuer.test", audience: "registry", claims: { "a.b": "c" } };
const key = (kid: string, bytes = 400) => ({ kid, n: "n".repeat(bytes) });
const files = (...hashes: string[]) => ({
  adminPassword: undefined,
  htpasswd: hashes.map((hash) => ({ name: "alice", hash })),
});

/** Only `eu` is given files, and `ap` shows what has replicated. */
async function start(oidc: readonly object[]) {
  const cluster = await SimCluster.start(["eu-1", "ap-1"], { config: { auth: { ...AUTH.auth, oidc } } });
  const [eu, ap] = [cluster.at("eu-1"), cluster.at("ap-1")];
  const replicated = async () => {
    await cluster.world.runFor(4_000);
    return {
      kids: credentialsOf(ap, "job").flatMap((one) => one.oidc?.keys?.[0]?.["kid"] ?? []),
      hashes: hashesOf(ap),
    };
  };
  return { directory: accountsOf(eu).directory, replicated };
}

test.each([{ claims: { a: { b: "c" } } }, { jwksFile: "empty" }])(
  "older releases see no rule of an issuer from one with %j on, and the others as written",
  async (keys) => {
    const other = { ...RULE, issuer: "https://other.test" };
    const { directory } = await start([RULE, { ...RULE, ...keys }, { ...RULE, name: "broad" }, other]);
    directory.setFiles(files("new"));

    const seen = directory.unpublishedProviders()?.oidc.filter(({ issuer }) => issuer !== "");

    expect(JSON.stringify(seen)).toBe(JSON.stringify([RULE, other]));
  },
);

test("150 rules share four keys, and lose them at once", async () => {
  const names = ["job", ...Array.from({ length: 149 }, (_, index) => `team${index}`)];
  const { directory, replicated } = await start(names.map((name) => ({ ...RULE, name, jwksFile: "keys" })));

  directory.setIssuerKeys("keys", [key("1"), key("2"), key("3"), key("4")]);
  expect((await replicated()).kids).toEqual(["1", "2", "3", "4"]);
  directory.setIssuerKeys("keys", []);
  expect((await replicated()).kids).toEqual([]);
});

test("while the files are too large, removals replicate and additions hold only at their node", async () => {
  const { directory, replicated } = await start([{ ...RULE, jwksFile: "keys" }]);
  directory.setIssuerKeys("keys", [key("removed"), key("kept")]);
  directory.setFiles(files("removed", "kept"));
  await replicated();

  directory.setIssuerKeys("keys", [key("huge", 300_000), key("kept")]);
  directory.setFiles(files("kept", "added"));
  expect(await replicated()).toEqual({ kids: ["kept"], hashes: ["kept"] });
  expect(directory.current.byName.get("alice")?.map(({ hash }) => hash)).toEqual(["kept", "added"]);

  directory.setIssuerKeys("keys", [key("kept")]);
  expect(await replicated()).toEqual({ kids: ["kept"], hashes: ["kept", "added"] });
});
