/** Real clients push layers that need longer on the link than the write concern's timeout, through a generated proxy. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { buildContainerdClient, CONTAINERD_CLIENT } from "../support/containerd-client/containerd-client.ts";
import { PROJECT } from "../support/deploy/programs.ts";
import { writeNoiseLayout } from "../support/fixtures/oci-layout.ts";
import { DeployedRegion, NAME } from "../support/region/deployed-region.ts";
import { needs } from "../support/runner/requirements.ts";

const MIB = 1024 * 1024;
/** A layer needs 20 s on the link. */
const LAYER_BYTES = 80 * MIB;
const LINK_BYTES_PER_SECOND = 4 * MIB;
const POLICY = {
  replication: [
    { match: "prod/**", tags: "v*", regions: { "*": "eager" }, writeConcern: { regions: 2, timeout: "8s" } },
  ],
};
const PEER_PORTS = { "eu-1": 5001, "eu-2": 5011, "us-1": 5021 };
/** Serves each peer port once more, 1,000 higher, behind one thin link. */
const LINK_SCRIPT = `
import { LinkDirection } from "${PROJECT}/cluster-sim/lab/link-direction.ts";
import { LinkProxy } from "${PROJECT}/cluster-sim/lab/link-proxy.ts";
const toxics = { latency: { latencyMs: 20, jitterMs: 0 }, bandwidth: { bytesPerSecond: ${LINK_BYTES_PER_SECOND} } };
const [upstream, downstream] = [new LinkDirection(toxics), new LinkDirection(toxics)];
for (const port of ${JSON.stringify(Object.values(PEER_PORTS))}) {
  await LinkProxy.listen({ target: { host: "127.0.0.1", port }, upstream, downstream }, port + 1000);
}`;

const PASSWORD = '"admin:$(cat eu-1/admin-password)"';
/** Each pushes the layout `$IMAGE` to `$HOST`. A balancer sends each of curl's requests to another node. */
const PUSHES = {
  "one streamed PATCH": 'DOCKER_CONFIG=admin crane push "$IMAGE" "$HOST/prod/$IMAGE:v1"',
  "one PUT": `${CONTAINERD_CLIENT} -user ${PASSWORD} -ca eu-1/ca.crt push "$HOST/prod/$IMAGE:v1" "$IMAGE"`,
  "several PATCHes": `
    send() { curl -fsS --cacert eu-1/ca.crt -u ${PASSWORD} -o /dev/null -w '%header{location}' "$@"; }
    layer=$(ls -S "$IMAGE/blobs/sha256" | head -1)
    split -b 10M "$IMAGE/blobs/sha256/$layer" chunk.
    location=$(send -X POST "https://$HOST/v2/prod/$IMAGE/blobs/uploads/")
    for chunk in chunk.*; do location=$(send -X PATCH -T "$chunk" "https://$HOST$location"); rm "$chunk"; done
    send -X PUT "https://$HOST$location?digest=sha256:$layer"
    DOCKER_CONFIG=admin crane push "$IMAGE" "$HOST/prod/$IMAGE:v1"`,
};

async function start(hasBucket: boolean): Promise<DeployedRegion> {
  await using cleanup = new AsyncDisposableStack();
  const region = cleanup.use(await DeployedRegion.create());
  await region.write("link.mjs", LINK_SCRIPT);
  region.machine.daemon("link", "node link.mjs");
  if (hasBucket) await region.addBucket();
  for (const node of Object.keys(PEER_PORTS)) {
    const distant = Object.entries(PEER_PORTS).filter(([other]) => other.slice(0, 2) !== node.slice(0, 2));
    await region.add(node, "meridian", { routes: distant.map(([other, port]) => `${other}=127.0.0.1:${port + 1000}`) });
  }
  await region.write("policy.yaml", JSON.stringify(POLICY));
  await region.admin("policy apply policy.yaml --yes");
  cleanup.move();
  return region;
}

/** Clients repeat a refused manifest, so their success alone does not show that the first attempt met the concern. */
async function concernResults(region: DeployedRegion): Promise<Record<string, number>> {
  const results: Record<string, number> = {};
  for (const node of Object.keys(PEER_PORTS)) {
    const page = await region.opsPage(node, "metrics");
    for (const [, result = "", count] of page.matchAll(
      /^meridian_write_concern_total\{.*result="(\w+)".* ([1-9]\d*)$/gm,
    )) {
      results[result] = (results[result] ?? 0) + Number(count);
    }
  }
  return results;
}

for (const [proxy, hasBucket] of [
  ["haproxy", false],
  ["nginx", true],
] as const) {
  test(`each kind of upload meets its write concern at once, behind ${proxy} and ${hasBucket ? "on S3" : "on disk"}`, {
    ...needs("mounts", "curl", "go", "crane", proxy, ...(hasBucket ? (["seaweedfs"] as const) : [])),
    timeout: 1_500_000,
  }, async () => {
    await buildContainerdClient();
    await using region = await start(hasBucket);
    await (proxy === "haproxy" ? region.loadHaproxy() : region.startNginx());
    await region.untilBalancedOver(["eu-1", "eu-2"]);
    await region.admin(`login ${NAME} -u admin --password-stdin < eu-1/admin-password`);
    const pushes = Object.values(PUSHES).map((script) => ({ script, host: NAME }));
    // Only eu has the bucket, so a push to us makes it the receiver.
    if (hasBucket) pushes.push(...pushes.slice(0, 2).map((push) => ({ ...push, host: region.registryOf("us-1") })));

    for (const [index, { script, host }] of pushes.entries()) {
      await writeNoiseLayout(join(region.machine.folder, `image${index}`), LAYER_BYTES + index);
      await region.shell(script, { IMAGE: `image${index}`, HOST: host });

      expect(await concernResults(region), await region.problems()).toEqual({ met: index + 1 });
    }
  });
}
