/**
 * Stock runtimes pull Docker Hub's names from three regions with TLS and accounts. A docker-registry that demands a login
 * stands in for Docker Hub. The tests share one lab and run in order.
 */
import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { LabAccess } from "../../nodes/cli/lab/lab-access.ts";
import { AccountClient } from "../integration/accounts/secured-node.ts";
import { type } from "../support/clients/cli-session.ts";
import { index } from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";
import { type DockerRegistry, startDockerRegistry } from "../support/servers/docker-registry.ts";
import { runOffline } from "../support/upstreams/offline-machine.ts";
import { ARCHITECTURE, imageFor } from "../support/upstreams/unpackable-image.ts";

const UPSTREAM_AUTH = Buffer.from("ci:pä:ss word").toString("base64");
const HTPASSWD = "ci:$2b$04$mjraEK58XNZukGO/lXc.2OsoUKtHPX1Hh2zw.zpb4rnrgv4TzlNuK\n";
const PASSWORD = "alices-password";

const cleanup = new AsyncDisposableStack();
let upstream: DockerRegistry;
let lab: Lab;
let access: LabAccess;

async function start(): Promise<void> {
  const { path: folder } = cleanup.use(await mkdtempDisposable(join(tmpdir(), "meridian-")));
  const [path, upstreamAuthFile, policy] = [join(folder, "users"), join(folder, "auth"), join(folder, "policy.yaml")];
  await writeFile(path, HTPASSWD);
  upstream = cleanup.use(await startDockerRegistry({ auth: { htpasswd: { realm: "hub", path } } }));
  await writeFile(upstreamAuthFile, JSON.stringify({ auths: { [upstream.host]: { auth: UPSTREAM_AUTH } } }));
  lab = await startLab({
    configuration: { upstreamAuthFile, mirrorHosts: ["localhost"] },
    configure: async (node, data) => await new LabAccess(data).secure(node),
  });
  cleanup.defer(async () => await lab.stop());
  await untilCaughtUp(lab.nodes, 60_000);
  access = new LabAccess(lab.dataDirectory);
  await meridian(
    `login ${lab.node("eu").registry} -u admin --password-stdin`,
    await readFile(access.passwordFile, "utf8"),
  );
  await meridian("user add alice --password-stdin", PASSWORD);
  await meridian("access grant alice pull docker.io/**");
  // So short a time makes every pull check the tag.
  await writeFile(
    policy,
    `upstreams: [{ prefix: docker.io, url: "http://${upstream.host}", tagTtl: 1s, default: true }]`,
  );
  await meridian(`policy apply ${policy}`);
}

async function meridian(line: string, input = ""): Promise<string> {
  const environment = {
    MERIDIAN_SERVER: `https://${lab.node("eu").registry}`,
    MERIDIAN_CA_FILE: access.caFile,
    DOCKER_CONFIG: lab.dataDirectory,
  };
  const { exitCode, out, err } = await type(line.split(" "), { environment, input });
  if (exitCode !== 0) throw new Error(`${line}: ${err}`);
  return out;
}

function portOf(address: string): number {
  return Number(address.split(":")[1]);
}

/** Pushes an image for two platforms. Returns its digest, and those of the manifest and blobs for this machine. */
async function publish(
  name: string,
): Promise<{ readonly digest: string; readonly platform: string; readonly blobs: readonly string[] }> {
  const client = new AccountClient(portOf(upstream.host), `Basic ${UPSTREAM_AUTH}`);
  const [own, other] = [imageFor(name, ARCHITECTURE), imageFor(name, "mips64le")];
  const list = index([own.entry, other.entry]);
  for (const { manifest, blobs } of [own, other]) await client.pushManifest(name, manifest.digest, manifest, blobs);
  await client.pushManifest(name, "v1", list);
  client.close();
  return {
    digest: list.digest,
    platform: own.manifest.digest,
    blobs: own.blobs.map(({ digest }) => digest).toSorted(),
  };
}

function blobsSent(name: string): readonly string[] {
  const reads = upstream.logged.filter((line) => line.includes("authorized request") && line.includes("method=GET"));
  return reads.flatMap((line) => new RegExp(`/v2/${name}/blobs/([\\w:]+)`).exec(line)?.[1] ?? []).toSorted();
}

/** A new machine for each pull, with the files of `config client`. It reaches only its own region. */
async function machineIn(region: string) {
  const { registry } = lab.node(region);
  const port = portOf(registry);
  const login = { auth: btoa(`alice:${PASSWORD}`) };
  const files = {
    "trust/ca.crt": await readFile(access.caFile, "utf8"),
    "hosts/docker.io/hosts.toml": await meridian(
      `config client containerd --region ${region} --registry docker.io --registry-ca ${access.caFile}`,
    ),
    "daemon.json": await meridian(`config client docker --mirror https://localhost:${port}`),
    "registries.conf": await meridian(`config client podman --region ${region}`),
    ".docker/config.json": JSON.stringify({ auths: { "https://index.docker.io/v1/": login, [registry]: login } }),
  };
  const run = async (...lines: readonly string[]): Promise<string> => await runOffline([port], files, lines.join("\n"));
  const podman =
    "CONTAINERS_REGISTRIES_CONF=$HOME/registries.conf podman --storage-driver=vfs --events-backend=none --cgroup-manager=cgroupfs --network-config-dir=/run/net";
  return {
    containerd: async (name: string) =>
      await run(
        "start_containerd",
        `ctr images pull --snapshotter=native --hosts-dir=hosts --user=alice:${PASSWORD} ${name} >&2`,
        "ctr images list",
      ),
    docker: async (name: string) => await run("start_dockerd", `docker pull ${name}`),
    podman: async (name: string) =>
      await run(`${podman} pull --cert-dir=trust ${name}`, `${podman} image inspect ${name}`),
  };
}

describe("with Docker Hub as an upstream", needs("mounts", "distribution", "containerd", "dockerd", "podman"), () => {
  beforeAll(start);
  afterAll(async () => await cleanup.disposeAsync());

  test("containerd, Docker and podman pull by the original name in three regions, and each blob is sent once", async () => {
    const { digest, blobs } = await publish("library/app");
    const [eu, us, ap] = await Promise.all([machineIn("eu"), machineIn("us"), machineIn("ap")]);

    const outputs = await Promise.all([
      eu.containerd("docker.io/library/app:v1"),
      us.docker("app:v1"),
      ap.podman("docker.io/library/app:v1"),
    ]);

    for (const output of outputs) expect(output).toContain(digest);
    expect(blobsSent("library/app")).toEqual(blobs);
  });

  test("the third region pulls after the upstream and the region that fetched are killed", async () => {
    const { digest, platform, blobs } = await publish("team/tool");
    const [eu, ap] = await Promise.all([machineIn("eu"), machineIn("ap")]);
    expect(await eu.docker("team/tool:v1")).toContain(digest);
    // Placement makes the second copy by itself; `wait` would order one.
    await expect
      .poll(
        async (): Promise<unknown> =>
          JSON.parse(
            await meridian(`replication ${lab.node("eu").registry}/docker.io/team/tool@${platform} --format json`),
          ),
      )
      .toMatchObject({ copies: { state: "replicated" } });
    expect(blobsSent("team/tool")).toEqual(blobs);

    await upstream[Symbol.asyncDispose]();
    await lab.node("eu").kill();

    expect(await ap.containerd("docker.io/team/tool:v1")).toContain(digest);
  });
});
