/** Starts a node from each set of the chart's values that the manual shows, with the Secrets that its pod would get. */
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { parse, parseAllDocuments } from "yaml";
import { CHART, ConfigMap, objectsIn, renderChart } from "../../support/deploy/chart.ts";
import { PrivateMachine } from "../../support/deploy/private-machine.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

type Values = { region?: string; replicas?: number; tls?: object; peers?: object; ingress?: object };

const PAGES = ["docs/kubernetes.md", "docs/reference/kubernetes.md"];
const DEFAULTS: Values = parse(readFileSync(join(CHART, "values.yaml"), "utf8"));
const SHOWN = PAGES.flatMap((page) =>
  [...readFileSync(page, "utf8").matchAll(/^```yaml\n(.*?)^```/gms)].flatMap(([, text = ""]) => {
    const values: Values = parseAllDocuments(text)[0]?.toJS();
    const keys = Object.keys(values);
    return keys.every((key) => key in DEFAULTS) ? [{ name: `${page}: ${keys.join(", ")}`, values }] : [];
  }),
);
const [COMMON, EU] = SHOWN.map(({ values }) => values);

/** Values are added to those of the guide's first region, unless they serve HTTPS themselves. */
function completed(values: Values): Values {
  if (values.tls !== undefined) return { ...values, replicas: 1 };
  const merged = (key: "peers" | "ingress") => ({ ...COMMON?.[key], ...EU?.[key], ...values[key] });
  return { ...COMMON, ...EU, ...values, peers: merged("peers"), ingress: merged("ingress"), replicas: 1 };
}

const secrets = (node: string) => `mkdir -p admin cluster tls upstreams peers/${node}
  meridian cert create-ca; meridian cert create-node ${node}; meridian cert create-server registry --host 127.0.0.1
  cp certs/ca.crt peers/${node}; cp certs/${node}.crt peers/${node}/tls.crt; cp certs/${node}.key peers/${node}/tls.key
  cp certs/registry.crt tls/tls.crt; cp certs/registry.key tls/tls.key
  echo a-password-for-the-test > admin/password; echo '{"auths":{}}' > upstreams/.dockerconfigjson
  cp certs/ca.crt certs/ca.key admin/password cluster`;

describe("the values in the manual", needs("helm", "mounts", "curl"), () => {
  test("include three regions, an edge and fragments", () => {
    const regions = SHOWN.map(({ values }) => values.region);

    expect(new Set(regions)).toEqual(new Set(["eu", "us", "ap", "shop-1", undefined]));
  });

  test.each(SHOWN)("give a node that is ready and accepts a login: $name", { timeout: 180_000 }, async (shown) => {
    await using cleanup = new AsyncDisposableStack();
    const { path } = cleanup.adopt(await temporaryFolder(), async ({ remove }) => await remove());
    const machine = cleanup.use(await PrivateMachine.start(path));
    const { region = "", ...values } = completed(shown.values);
    const [text = ""] = Object.values(objectsIn(await renderChart(region, values), ConfigMap)[0]?.data ?? {});
    const local = text
      .replaceAll("/tmp/", "tmp/")
      .replaceAll("/etc/meridian", path)
      .replace("data: /data", `data: ${path}/data`);
    await writeFile(join(path, "node.yaml"), local);
    await machine.shell(secrets(`${region}-0`));
    const statusOf = async (request: string) =>
      await machine.shell(`curl -s -o /dev/null -w '%{http_code}' --cacert certs/ca.crt ${request} || true`);

    // Alone, the node would wait for those in `join`.
    machine.daemon("node", "meridian serve --config node.yaml", { MERIDIAN_FORCE_SOLO: "true" });

    await expect
      .poll(() => statusOf("127.0.0.1:9000/healthz/serving"), { timeout: 120_000, interval: 500 })
      .toBe("200");
    const registry = `${values.tls === undefined ? "http" : "https"}://127.0.0.1:5000/v2/`;
    expect([await statusOf(registry), await statusOf(`-u admin:a-password-for-the-test ${registry}`)]).toEqual([
      "401",
      "200",
    ]);
  });
});
