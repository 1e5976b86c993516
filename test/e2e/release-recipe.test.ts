/**
 * The release script of docs/pipelines.md, as it stands there, with real crane, cosign, Trivy and containerd behind the
 * generated HAProxy. The job's region loses its process and its disk after each step in turn.
 */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Daemon, PrivateMachine } from "../support/deploy/private-machine.ts";
import { PROJECT } from "../support/deploy/programs.ts";
import { codeBlocks } from "../support/manual/markdown.ts";
import { needs } from "../support/runner/requirements.ts";
import { installDatabase } from "../support/security/trivy-data.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const NAME = "registry.example.com";
const FRONT = "127.0.0.10";
const NODES = { eu: "127.0.1.1", us: "127.0.2.1", ap: "127.0.3.1" };
const REGIONS = ["eu", "us", "ap"] as const;
const STEPS = ["meridian login", "crane push", "meridian scan", "cosign sign", "crane tag", "meridian wait"];

type Region = keyof typeof NODES;

/**
 * Stands in for what the runner has beside the registry: every build is another image, and the OIDC token is a robot's.
 * The other programs are real. The region dies when `$LAST_STEP` has ended, and the answer to a tag dies with it.
 */
const RUNNER = `
docker() {
  [ "$1" = save ] || return 0
  head -c 100000 /dev/urandom > root/app; tar -cf app.tar -C root .; command crane append -f app.tar -t "$4" -o "$3"
}
curl() { echo "{\\"value\\": \\"$(cat app-release.token)\\"}"; }
kubectl() { echo "deployed $4"; }
step() {
  command "$@" || return
  [ "$1 $2" = "$LAST_STEP" ] || return 0
  kill -KILL "$(cat eu.pid)"; touch destroyed
  [ "$2" != tag ]
}
meridian() { step meridian "$@"; }
crane() { step crane "$@"; }
cosign() { step cosign "$@"; }
`;

const ENVIRONMENT = {
  SSL_CERT_FILE: "certs/ca.crt",
  MERIDIAN_CA_FILE: "certs/ca.crt",
  ACTIONS_ID_TOKEN_REQUEST_TOKEN: "",
  ACTIONS_ID_TOKEN_REQUEST_URL: "",
  COSIGN_PASSWORD: "",
  // Sigstore's public log is out of reach.
  COSIGN_USE_SIGNING_CONFIG: "false",
  COSIGN_TLOG_UPLOAD: "false",
  COSIGN_INSECURE_IGNORE_TLOG: "true",
};

const cleanup = new AsyncDisposableStack();
let machine: PrivateMachine;
let eu: Daemon;

async function write(name: string, text: string): Promise<void> {
  await writeFile(join(machine.folder, name), text);
}

async function shell(script: string, environment = {}): Promise<string> {
  return await machine.shell(script, { ...ENVIRONMENT, MERIDIAN_SERVER: `https://${NODES.us}:5000`, ...environment });
}

async function startNode(region: Region): Promise<Daemon> {
  const own = NODES[region];
  const tls = { certFile: `certs/${region}-1.crt`, keyFile: `certs/${region}-1.key` };
  const cacheDir = join(machine.folder, region, "trivy");
  const config = {
    node: `${region}-1`,
    region,
    data: `${region}/data`,
    listen: { registry: `${own}:5000`, peer: `${own}:7000`, ops: `${own}:9000` },
    advertise: { shared: `https://${NAME}` },
    join: Object.values(NODES).flatMap((host) => (host === own ? [] : `${host}:7000`)),
    tls,
    peers: { tls: { ...tls, caFile: "certs/ca.crt" } },
    auth: { adminPasswordFile: "admin-password" },
    trustedProxies: ["127.0.0.1"],
    scanner: { trivy: { cacheDir, skipDbUpdate: true } },
  };
  await installDatabase(cacheDir, { "CVE-2099-1": "1.2.5-r1" });
  await write(`${region}.yaml`, JSON.stringify(config));
  const quiet = "TRIVY_DISABLE_TELEMETRY=true TRIVY_SKIP_VERSION_CHECK=true TRIVY_SKIP_JAVA_DB_UPDATE=true";
  return machine.daemon(
    region,
    `sh -c 'echo $$ > ${region}.pid; ${quiet} exec meridian serve --config ${region}.yaml'`,
  );
}

/** Polls inside the machine, and slowly enough to leave the processor to the nodes that are starting. */
async function until(condition: string): Promise<void> {
  await shell('timeout 120 sh -c "until $CONDITION; do sleep 0.25; done"', { CONDITION: condition });
}

async function untilNameLeadsToEu(): Promise<void> {
  await until(`curl -sI -m 10 --cacert certs/ca.crt https://${NAME}/v2/ | grep -qi '^meridian-region: eu'`);
}

/** Returns all that the job has printed, and `failed` as the last line if it has. */
async function runJob(version: string, lastStep = ""): Promise<string> {
  const script = `COSIGN_KEY=$(cat cosign.key) bash release.sh ${version} 2>&1 || echo failed`;
  return (await shell(script, { BASH_ENV: "runner.sh", LAST_STEP: lastStep })).trim();
}

/** Verifies and pulls with an account that can only pull, and returns the digest. */
async function deploy(version: string): Promise<string> {
  const image = `${NAME}/prod/api:${version}`;
  const ctr = `ctr --address containerd.sock --namespace ${version} images`;
  const digest = await shell(
    `cosign verify --key cosign.pub -a version=${version} ${image} >/dev/null
    ${ctr} pull --snapshotter native --user "cluster:$(cat cluster.token)" ${image} >/dev/null
    ${ctr} list | grep -o 'sha256:[0-9a-f]*'`,
    { DOCKER_CONFIG: "cluster" },
  );
  return digest.trim();
}

describe(
  "the release recipe",
  needs("mounts", "curl", "jq", "containerd", "haproxy", "crane", "cosign", "trivy"),
  () => {
    beforeAll(async () => {
      const { path, remove } = await temporaryFolder();
      cleanup.defer(remove);
      machine = cleanup.use(await PrivateMachine.start(path));
      const guide = codeBlocks(await readFile(join(PROJECT, "docs/pipelines.md"), "utf8"));
      await write("release.sh", guide.find(({ text }) => text.includes("# ci/release.sh"))?.text ?? "false");
      await write("runner.sh", RUNNER);
      await write("hosts", `${FRONT} ${NAME}\n`);
      await write(
        "containerd.toml",
        'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n',
      );
      await shell(`
      mount --bind hosts /etc/hosts; mount -t tmpfs none /var/lib
      (umask 077; echo a-long-admin-password > admin-password)
      mkdir -p root/etc root/lib/apk/db; echo 3.99.0 > root/etc/alpine-release
      printf 'P:musl\\nV:1.2.5-r1\\no:musl\\n\\n' > root/lib/apk/db/installed
      cosign generate-key-pair; meridian cert create-ca --dir certs
      ${REGIONS.map((region) => `meridian cert create-node ${region}-1 --dir certs --host ${NODES[region]} --host ${NAME}`).join("\n")}
      cat certs/eu-1.crt certs/eu-1.key > front.pem`);
      [eu] = await Promise.all([startNode("eu"), startNode("us"), startNode("ap")]);
      const state = `--root ${path}/containerd --state ${path}/containerd-state`;
      machine.daemon("containerd", `containerd --config containerd.toml --address ${path}/containerd.sock ${state}`);
      for (const host of Object.values(NODES)) await until(`curl -sf -m 5 ${host}:9000/healthz/region`);

      const match = "prod/**";
      const policy = {
        replication: [
          { match, tags: "v*", regions: { eu: "eager", us: "eager" }, writeConcern: { regions: 2, timeout: "10s" } },
        ],
        // As on a busy link, nothing leaves the job's region unless somebody waits for it.
        bandwidth: [{ from: "eu", to: "*", limit: "1KB/s" }],
        immutable: [{ match, tags: "v*" }],
        retention: [{ match, keepLast: 1, untagged: "1m" }],
        security: [{ match, signedBy: [await readFile(join(path, "cosign.pub"), "utf8")] }],
      };
      await write("policy.json", JSON.stringify(policy));
      await shell(`
      meridian login ${NODES.us}:5000 -u admin --password-stdin < admin-password
      meridian robot add app-release > app-release.token; meridian access grant app-release pull,push prod/api
      meridian robot add cluster > cluster.token; meridian access grant cluster pull prod/api
      meridian policy apply policy.json --yes
      meridian config front haproxy --listen ${FRONT}:443 --region eu --cert ${path}/front.pem \\
        --registry-ca ${path}/certs/ca.crt > haproxy.conf`);
      machine.daemon("haproxy", "haproxy -f haproxy.conf");
      await untilNameLeadsToEu();
      await shell(`meridian login ${NAME} -u cluster --password-stdin < cluster.token`, { DOCKER_CONFIG: "cluster" });
    });

    afterAll(async () => await cleanup.disposeAsync());

    test.for(STEPS)("leaves a release that another region serves if the job's is destroyed after %s", async (step) => {
      const version = `v${STEPS.indexOf(step) + 1}`;
      if ((await shell("ls")).includes("destroyed")) {
        await eu.kill();
        await shell("rm -r destroyed eu/data");
        eu = await startNode("eu");
      }
      await untilNameLeadsToEu();

      const first = await runJob(version, step);
      expect(await shell("ls"), first).toContain("destroyed");
      const last = first.endsWith("failed") ? await runJob(version) : first;

      const digest = /^deployed api=.*@(.*)$/m.exec(last)?.[1];
      expect(digest, `${first}\n${last}`).toBeDefined();
      expect(await deploy(version)).toBe(digest);
      // Once the image is signed, it is the one that is released.
      if (STEPS.indexOf(step) >= STEPS.indexOf("cosign sign")) expect(first).toContain(digest);
    });
  },
);
