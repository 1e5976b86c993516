/** Source of the patterns: Kubernetes' manual, "Object Names and IDs" and "Labels and Selectors". */
import { join } from "node:path";
import { Type } from "typebox";
import { describe, expect, test } from "vitest";
import { CHART, objectsIn } from "../../support/deploy/chart.ts";
import { run } from "../../support/deploy/programs.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const LABEL_VALUE = /^(?=.{1,63}$)[a-z0-9]([\w.-]*[a-z0-9])?$/i;
const DNS_LABEL = /^[a-z]([a-z0-9-]*[a-z0-9])?$/;
/** Controllers add up to 11 characters to the first two, and put the result into a label. */
const NAME_LENGTH_MAX: Readonly<Record<string, number>> = { StatefulSet: 52, CronJob: 52 };
const Named = Type.Object({ kind: Type.String(), metadata: Type.Object({ name: Type.String() }) });
const VALUES = {
  region: "eu",
  replicas: 11,
  reservedNodes: 11,
  clusterSecret: "cluster",
  ingress: { enabled: true, host: "eu.example.com", tlsSecret: "tls" },
  trustedProxies: ["10.0.0.0/8"],
  peers: { tunnel: true },
  policy: { replication: [] },
  backup: { schedule: "@daily" },
  dashboard: { enabled: true },
};

async function render(release: string, chart = CHART, ...flags: readonly string[]): Promise<string> {
  const options = { input: JSON.stringify(VALUES), env: { KUBECONFIG: "/dev/null" } };
  return (await run("helm", ["template", release, chart, "--values=-", ...flags], options)).stdout;
}

async function renderVersion(version: string): Promise<string> {
  const { path, remove } = await temporaryFolder();
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.defer(remove);
  await run("helm", ["package", CHART, `--version=${version}`, `--app-version=${version}`, `--destination=${path}`]);
  return await render("eu", join(path, `meridian-${version}.tgz`), "--set=image.tag=v1");
}

describe("the chart's names and labels", needs("helm"), () => {
  test("ignore the build metadata that Flux adds to the version, so a new commit restarts no pod", async () => {
    expect(await renderVersion("1.2.3+4fda46fd8c4e")).toBe(await renderVersion("1.2.3"));
  });

  test("are valid with a long version", async () => {
    const rendered = await renderVersion(`1.2.3-${"a".repeat(47)}.${"b".repeat(8)}-c`);

    const values = rendered.match(/(?<=(helm.sh\/chart|io\/version): "?)[^"\s]+/g);
    expect(new Set(values?.map((value) => LABEL_VALUE.test(value)))).toEqual(new Set([true]));
  });

  test.for([
    ["eu", "eu-meridian"],
    ["meridian-eu", "meridian-eu"],
    ["a".repeat(53), "a".repeat(52)],
    ["a".repeat(51), "a".repeat(51)],
    [`${"a".repeat(50)}--b`, "a".repeat(50)],
    [`${"a".repeat(51)}.b`, "a".repeat(51)],
    ["eu.prod", "eu-prod-meridian"],
  ] as const)("are valid in the release %s", async ([release, name]) => {
    const objects = objectsIn(await render(release), Named);

    const invalid = objects.filter(
      ({ kind, metadata }) => !DNS_LABEL.test(metadata.name) || metadata.name.length > (NAME_LENGTH_MAX[kind] ?? 63),
    );
    expect(invalid.map(({ metadata }) => metadata.name)).toEqual([]);
    expect(objects.find(({ kind }) => kind === "StatefulSet")?.metadata.name).toBe(name);
  });

  test("may begin with a digit only where Kubernetes allows that of a Service", async () => {
    await expect(render("1eu", CHART, "--kube-version=1.35.9-gke.1")).rejects.toThrow("must begin with a letter");
    expect(await render("1eu", CHART, "--kube-version=1.36.0-gke.1")).toContain("name: 1eu-meridian\n");
  });
});
