/** Two regions with accounts, of which only eu has Trivy. Each test goes on from where the last one ended. */

import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { axeFindings, launchBrowser } from "../../support/clients/browser.ts";
import { type Typed, type } from "../../support/clients/cli-session.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { descriptorOf, index } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { alpineWithMusl, installDatabase } from "../../support/security/trivy-data.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { type AccountClient, ADMIN_PASSWORD, type SecuredNode, startSecuredNode } from "../accounts/secured-node.ts";

const [VULNERABLE, FIXED] = [alpineWithMusl("1.2.5-r0", "arm64"), alpineWithMusl("1.2.5-r1")];
const BOTH = index(
  Object.entries({ amd64: FIXED, arm64: VULNERABLE }).map(([architecture, [manifest]]) => ({
    ...descriptorOf(manifest),
    platform: { os: "linux", architecture },
  })),
);
const RULE = { match: "team/**", blockSeverity: "critical" };
const WHY = "the image has CVE-2099-2 (critical)";
const PATIENTLY = { timeout: 45_000, interval: 200 };

for (const name of [
  "DISABLE_TELEMETRY",
  "SKIP_VERSION_CHECK",
  "SKIP_JAVA_DB_UPDATE",
  "SKIP_CHECK_UPDATE",
  "SKIP_VEX_REPO_UPDATE",
]) {
  vi.stubEnv(`TRIVY_${name}`, "true");
}
afterAll(() => void vi.unstubAllEnvs());

describe("in a region without a scanner", needs("trivy"), () => {
  const stack = new AsyncDisposableStack();
  let cacheDir: string;
  let eu: SecuredNode;
  let ap: SecuredNode;
  let team: AccountClient;

  const as = async (who: "admin" | "team", line: string, input = ""): Promise<Typed> => {
    const environment = { DOCKER_CONFIG: `${cacheDir}/${who}`, MERIDIAN_SERVER: ap.registry };
    return await type(line.split(" "), { environment, input });
  };
  const apply = async (rule: object): Promise<Typed> =>
    await as("admin", "policy apply - --yes", JSON.stringify({ security: [rule] }));

  beforeAll(async () => {
    const folder = await temporaryFolder();
    stack.defer(folder.remove);
    cacheDir = folder.path;
    await installDatabase(cacheDir, { "CVE-2099-1": "1.0.0-r0" });
    const scanner = { trivy: { cacheDir, skipDbUpdate: true }, refresh: "1s" };
    eu = stack.use(await startSecuredNode({ config: { scanner } }));
    await eu.admin.pushManifest("team/app", VULNERABLE[0].digest, ...VULNERABLE);
    await eu.admin.pushManifest("team/app", "fixed", ...FIXED);
    await eu.admin.pushManifest("team/app", "v1", BOTH);
    for (const repo of ["secret", "top-secret"]) await eu.admin.pushManifest(repo, "v1", ...VULNERABLE);
    ap = stack.use(await startSecuredNode({ config: { node: "ap-1", region: "ap", join: [eu.peer] } }));
    team = await ap.robot("team", "pull team/**");
    await as("admin", `login ${ap.registry} -u admin --password-stdin`, ADMIN_PASSWORD);
    await as("team", `login ${ap.registry} -u team --password-stdin`, atob(team.authorization.slice(6)).slice(5));
  }, 60_000);
  afterAll(async () => await stack.disposeAsync());

  test("a new entry in the database lists the affected images, and no trace of those that the caller may not pull", async () => {
    const ask = async (client: AccountClient, n = 50) =>
      jsonOf(await client.api("GET", `vulnerabilities?id=CVE-2099-2&n=${n}`));
    await expect
      .poll(async () => await ask(ap.admin), PATIENTLY)
      .toMatchObject({ images: [], coverage: { images: 4, unscanned: 0 } });
    await eu.admin.getManifest("team/app", "v1");

    await installDatabase(cacheDir, { "CVE-2099-2": "1.2.5-r1" });
    const images = ["secret", "team/app", "top-secret"].map((name) => ({ name }));
    await expect.poll(async () => await ask(ap.admin), PATIENTLY).toMatchObject({ images, coverage: { outdated: 0 } });

    const { out, err, exitCode } = await as("team", "vulnerabilities --id CVE-2099-2 --package MUSL --severity high");
    expect(out).toMatch(
      /^IMAGE.*\nteam\/app:v1 +linux\/arm64 +critical +CVE-2099-2 +musl +1.2.5-r0 +1.2.5-r1 +\d{4}-\S+\n$/,
    );
    expect([err, exitCode]).toEqual([expect.stringContaining("found 1 image; searched 2 scanned images"), 0]);
    expect(await ask(team, 1)).not.toHaveProperty("next");
    expect(await ask(ap.admin, 1)).toHaveProperty("next", `secret@${VULNERABLE[0].digest}`);
    const catalogOnly = ap.as(`Bearer ${await team.token("registry:catalog:*")}`);
    expect(await ask(catalogOnly)).toMatchObject({ images: [], coverage: { images: 0 } });
  });

  test("--in-use lists only what runs, also as a platform of a running index, and does not pass without a list", async () => {
    const search = async (who: "admin" | "team") => await as(who, "vulnerabilities --id CVE-2099-2 --in-use");
    const report = async (list: string, image: string) =>
      await as("admin", `in-use report ${list} --region ap`, `${ap.registry}/${image}\n`);
    expect(await search("admin")).toMatchObject({ exitCode: 1, err: expect.stringContaining("reported as in use") });

    await report("staging", "team/app:fixed");
    expect(await search("admin")).toMatchObject({ exitCode: 0, out: "" });
    await report("prod", "team/app:v1");
    await report("vault", "secret:v1");

    expect((await search("admin")).out).toMatch(/^IMAGE.* IN USE\nsecret:v1 .* vault\nteam\/app:v1 .* prod\n$/);
    expect((await search("team")).out).toMatch(/^IMAGE.*\nteam\/app:v1 .* prod\n$/);
  });

  test.each([
    ["--match secret", "no scanned image to search"],
    ["--match team/app:v1", "must be a glob"],
    ["--id CVE-2099-*", "without wildcards"],
    ["--id=", "must not be empty"],
  ])("vulnerabilities %s does not pass for a clean result", async (flags, message) => {
    const { exitCode, err } = await as("team", `vulnerabilities ${flags}`);

    expect([exitCode === 0, err]).toEqual([false, expect.stringContaining(message)]);
  });

  test("scan --again needs the right to push, and prints the result of a new reading of the layers", async () => {
    const line = `scan ${ap.registry}/team/app:fixed`;
    const before = await as("team", line);
    expect((await as("team", `${line} --again`)).exitCode).toBe(4);

    const { out, exitCode } = await as("admin", `${line} --again`);
    expect([exitCode, out]).toEqual([0, expect.stringMatching(/scanned by \S+ at \S+\n$/)]);
    expect(out).not.toBe(before.out);
    expect(await eu.metrics()).toContain('meridian_scans_total{result="scanned"} 3');
  });

  test("a plan lists what a gate would block, and with enforce: false every read warns", async () => {
    expect((await apply(RULE)).err).toContain(
      `would newly block 1 of 2 images:\n  team/app:v1  IN USE by prod: ${WHY}`,
    );
    expect((await apply({ ...RULE, enforce: false })).err).toMatch(/would warn of 1 of 2.*it only warns/s);

    const path = "/v2/team/app/manifests/v1";
    const warning = `the security policy would block this if enforced: ${WHY}`;
    for (const { status, headers } of [await team.get(path), await team.get(path), await team.head(path)]) {
      expect([status, headers["warning"]]).toEqual([200, `299 - "${warning}"`]);
    }
    expect((await team.getManifest("team/app", "fixed")).headers["warning"]).toBeUndefined();
    expect((await team.getBlob("team/app", VULNERABLE[1][1].digest)).status).toBe(200);
    expect(await ap.metrics()).toContain('meridian_gate_warnings_total{reason="vulnerable"} 3');
    expect((await as("team", `scan ${ap.registry}/team/app:v1`)).out).toContain(warning);
  });

  test("a name whose first part looks like a host keeps it, in scan and in the cursor of a search", async () => {
    await ap.admin.pushManifest("a.test/zoo", "v1", ...FIXED);
    const page = await team.api("GET", `vulnerabilities?id=CVE-2099-2&last=a.test/zoo@${FIXED[0].digest}`);
    const { exitCode } = await as("admin", `scan ${ap.registry}/a.test/zoo:v1 --again`);

    expect([jsonOf(page), exitCode]).toMatchObject([{ images: [{ name: "team/app" }] }, 0]);
  });

  test("the console searches, warns and plans", needs("chromium"), async () => {
    await using browser = await launchBrowser();
    const page = await browser.newPage({ baseURL: `http://${ap.registry}/`, reducedMotion: "reduce" });
    await page.addInitScript(`localStorage.setItem("meridian.token", "${await ap.admin.token()}")`);
    await page.goto("#/vulnerabilities?id=CVE-2099-1");
    await page.getByText("None found", { exact: true }).waitFor();
    await page.getByLabel("ID", { exact: true }).fill("CVE-2099-2");
    await page.keyboard.press("Enter");
    await page.getByRole("row", { name: /team\/app:v1.*arm64.*musl.*fixed in 1.2.5-r1/ }).waitFor();
    expect(await axeFindings(page)).toEqual([]);

    for (const tag of ["v1-a", "v1-b"]) await ap.admin.pushManifest("team/app", tag, BOTH);
    await page.reload();
    await page.getByText("2 more tags").waitFor();
    expect(await page.getByRole("link", { name: "v1-b" }).count()).toBe(0);
    await page.getByText("2 more tags").click();
    await page.getByRole("link", { name: "v1-b" }).waitFor();
    for (const tag of ["v1-a", "v1-b"]) await ap.admin.delete(`/v2/team/app/manifests/${tag}`);

    await page.getByRole("link", { name: "team/app:v1" }).click();
    await page.getByText("Pulls get a warning").waitFor();
    await page.getByText("1 critical").waitFor();

    await page.goto("#/policy");
    await page.locator("textarea").fill(JSON.stringify({ security: [RULE] }));
    await page.getByRole("button", { name: "Plan", exact: true }).click();
    await page.getByText(`team/app:v1 – IN USE by prod: ${WHY}`).waitFor();
  });
});
