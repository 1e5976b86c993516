/** Many hosts pull a release through the generated proxy files, from a region of three nodes that lack its layers. */
import { expect, test } from "vitest";
import { basicAuthorization } from "../../nodes/platform/registry-client/http/message.ts";
import { DeployedRegion, FRONT } from "../support/region/deployed-region.ts";
import { buildHosts, type RolloutOutcome } from "../support/rollout/hosts.ts";
import { effort } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";

const HOSTS = effort(60, 200);
const LAYER_MIB = effort(4, 16);
const ROUNDS = effort(1, 3);
const COLD_NODES = ["eu-1", "eu-2", "eu-3"];
const POLICY = { replication: [{ match: "**", regions: { "*": "lazy" }, minRegions: 1 }] };

/** Pushes three new layers to the other region, and returns the bytes of the image's blobs. */
async function release(region: DeployedRegion, tag: string): Promise<number> {
  const image = `${region.registryOf("us-1")}/app:${tag}`;
  const manifest = await region.shell(
    `for layer in 1 2 3; do head -c ${LAYER_MIB}M /dev/urandom | gzip -1 > $layer.tar.gz; done
    skopeo copy -q tarball:1.tar.gz:2.tar.gz:3.tar.gz docker://${image}
    skopeo inspect --raw docker://${image}`,
    { REGISTRY_AUTH_FILE: "admin/config.json" },
  );
  for (const node of COLD_NODES) {
    await region.until(async () => (await region.admin("tags app", node).catch(() => "")).includes(tag));
  }
  const { config, layers }: { config: { size: number }; layers: { size: number }[] } = JSON.parse(manifest);
  return [config, ...layers].reduce((sum, { size }) => sum + size, 0);
}

async function bytesFromOtherRegion(region: DeployedRegion): Promise<number> {
  const pages = await Promise.all(COLD_NODES.map(async (node) => await region.opsPage(node, "metrics")));
  const samples = pages.flatMap((page) => page.match(/^meridian_wan_bytes_total\{.*kind="blob".*/gm) ?? []);
  return samples.reduce((sum, sample) => sum + Number(sample.split(" ").at(-1)), 0);
}

for (const proxy of ["haproxy", "nginx"] as const) {
  test(`no host fails, and each layer enters the region once, behind ${proxy}`, {
    ...needs("mounts", "curl", "go", "skopeo", proxy),
    timeout: 900_000,
  }, async () => {
    await using region = await DeployedRegion.create();
    const program = await buildHosts(region.machine.folder);
    for (const node of [...COLD_NODES, "us-1"]) await region.add(node);
    await region.write("policy.yaml", JSON.stringify(POLICY));
    await region.admin("policy apply policy.yaml --yes");
    const login = basicAuthorization("deploy", (await region.admin("robot add deploy")).trim());
    await region.admin("access grant deploy pull app");
    await (proxy === "haproxy" ? region.loadHaproxy() : region.startNginx());
    await region.untilBalancedOver(COLD_NODES);

    for (let round = 1; round <= ROUNDS; round += 1) {
      const bytesBefore = await bytesFromOtherRegion(region);
      const imageBytes = await release(region, `v${round}`);
      const flags = `-registry=${FRONT}:443 -repository=app -tag=v${round} -hosts=${HOSTS} -spread=5s`;
      const printed = await region.shell(`${program} ${flags} -authorization='${login}' </dev/null`);

      const { failedHosts, failedRequests, pullSeconds }: RolloutOutcome = JSON.parse(printed.split("\n")[1] ?? "");
      expect({ failedHosts, failedRequests }).toEqual({ failedHosts: 0, failedRequests: {} });
      expect(pullSeconds.length).toBe(HOSTS);
      expect((await bytesFromOtherRegion(region)) - bytesBefore).toBe(imageBytes);
    }
    expect(await region.read(`${proxy}.log`)).not.toMatch(/is DOWN|timed out/);
  });
}
