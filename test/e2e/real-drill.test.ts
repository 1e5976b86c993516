/** `meridian drill` with real processes: mostly with TLS and accounts, behind the generated HAProxy file. */
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { type } from "../support/clients/cli-session.ts";
import { blockOf } from "../support/deploy/typed-guides.ts";
import { parseReport } from "../support/drilled-cluster.ts";
import { DeployedRegion, NAME } from "../support/region/deployed-region.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const EU = ["eu-1", "eu-2"];
const POLICY = {
  replication: [
    { match: "prod/**", regions: { "*": "eager" } },
    { match: "ci/**", minRegions: 1 },
  ],
};
const DRILL = `drill --region eu --through ${NAME}/probe --yes`;
const DRAINED = "every node of eu is drained";
const BACK_WITHIN_MS = 60_000;

let region: DeployedRegion;

/** Starts the command as a user who has logged in only at the shared name. Its report is `NAME.html`. */
function start(name: string, options: string) {
  const environment = { DOCKER_CONFIG: "operator", MERIDIAN_CA_FILE: "eu-1/ca.crt" };
  const command = region.machine.daemon(name, `meridian ${DRILL} --report ${name}.html ${options}`, environment);
  const log = async () => await region.read(`${name}.log`);
  return {
    ...command,
    log,
    printed: async (words: string) => await expect.poll(log, { timeout: 120_000 }).toContain(words),
    report: async () => parseReport(await region.read(`${name}.json`)),
  };
}

/** Kills the command when the clients have left eu, and `node` with it. Returns how long eu takes to have them back. */
async function msUntilBack(name: string, node?: string): Promise<number> {
  const drill = start(name, "--images 'prod/**' --for 10m");
  await drill.printed(DRAINED);
  await region.untilBalancedOver(["us-1"]);

  await Promise.all([drill.kill(), node === undefined ? undefined : region.stop(node, "SIGKILL")]);
  const killedMs = performance.now();
  await region.untilBalancedOver(EU);
  return performance.now() - killedMs;
}

describe("a drill behind HAProxy", needs("mounts", "curl", "haproxy"), () => {
  beforeAll(async () => {
    region = await DeployedRegion.create();
    for (const node of [...EU, "us-1"]) await region.add(node);
    await region.write("policy.yaml", JSON.stringify(POLICY));
    await region.admin("policy apply policy.yaml --yes");
    await region.admin(`push sample:app ${region.registryOf("eu-1")}/prod/app:v1`);
    await region.admin(`wait ${region.registryOf("eu-1")}/prod/app:v1 --regions all --level resident`);
    await region.loadHaproxy();
    await region.untilBalancedOver(EU);
    await region.shell(`meridian login ${NAME} -u admin --password-stdin < eu-1/admin-password`, {
      DOCKER_CONFIG: "operator",
    });
  });

  beforeEach(async () => await region.untilBalancedOver(EU));

  afterAll(async () => await region[Symbol.asyncDispose]());

  test("a sound cluster passes the manual's command", async () => {
    const command = (await blockOf("drills.md", `--through ${NAME}/probe`)).replace(/^meridian login .*\n/, "");

    const out = await region.shell(`${command.trim().replace("--for 5m", "--for 20s")} --yes`, {
      DOCKER_CONFIG: "operator",
    });

    expect(out).toContain("drill of eu: passed");
    expect(JSON.parse(await region.read("eu.json"))).toMatchObject({
      operator: "admin",
      audited: true,
      rto: { ms: expect.any(Number) },
      clients: { movedTo: [{ node: "us-1" }], backAtMs: expect.any(Number) },
    });
    expect(await region.admin("audit --action drill")).toMatch(/drill\.start[^]*drill\.end|drill\.end[^]*drill\.start/);
    expect(await region.admin("repos")).not.toContain("probe");
  });

  test("an image that only eu holds fails the drill and is named, although it can be pulled during the drain", async () => {
    await region.admin(`push sample:job ${region.registryOf("eu-1")}/ci/job:1`);
    const drill = start("lossy", "--for 20s");
    await drill.printed(DRAINED);
    await region.untilBalancedOver(["us-1"]);

    await region.shell(`meridian pull ${NAME}/ci/job:1 oci:job`, { DOCKER_CONFIG: "operator" });

    expect(await drill.exited, await drill.log()).toEqual([1, null]);
    expect((await drill.report()).failures).toEqual([
      { kind: "images-lost", message: "1 image would not survive the loss of eu: ci/job:1" },
    ]);
    expect(await region.read("lossy.html")).toContain("<td>ci/job:1</td>");
  });

  test("a viewer may make a dry run, and no drill", async () => {
    await region.admin("robot add nightly > nightly.secret");
    await region.admin("access grant nightly view '**'");
    const asViewer = async (options: string) =>
      await region.shell(
        `meridian drill --region eu --images 'prod/**' ${options} >/dev/null 2>&1 && echo 0 || echo $?`,
        {
          MERIDIAN_SERVER: region.urlOf("eu-1"),
          MERIDIAN_USERNAME: "nightly",
          MERIDIAN_PASSWORD_FILE: "nightly.secret",
        },
      );

    expect([await asViewer("--dry-run"), await asViewer("--yes")]).toEqual(["0\n", "4\n"]);
  });

  test("after kill -9 of the command, the region is back within a minute", async () => {
    expect(await msUntilBack("killed")).toBeLessThan(BACK_WITHIN_MS);
  });

  test("it is also back within a minute if the node that began the drain dies too", async () => {
    expect(await msUntilBack("orphaned", "us-1")).toBeLessThan(BACK_WITHIN_MS);

    await region.start("us-1");
  });
});

test("a drill ends when the region is cut off from the survivors, which cannot know that it has undrained", async () => {
  const folder = await temporaryFolder();
  const lab = await startLab({ regions: ["eu", "us"], latencies: "none" });
  onTestFinished(async () => {
    await lab.stop();
    await folder.remove();
  });
  const { registry } = lab.node("us");
  await type(["push", "sample:app", `${registry}/prod/app:v1`]);
  await type(["wait", `${registry}/prod/app:v1`, "--regions", "us", "--level", "resident"]);
  let printed = "";
  const options = ["--server", registry, "--report", join(folder.path, "eu.html"), "--format", "json"];
  const ended = type(["drill", "--region", "eu", "--yes", ...options], { onErr: (text) => void (printed += text) });
  await expect.poll(() => printed).toContain(DRAINED);

  await lab.cut("eu", "us");

  expect(parseReport((await ended).out)).toMatchObject({ result: "stopped", failures: [{ kind: "unhealthy" }] });
});
