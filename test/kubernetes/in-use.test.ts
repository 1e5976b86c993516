/**
 * docs/images-in-use.md on real pods. Each test goes on from the one before. The two regions are processes on the
 * sandbox's machine, so that they need none of its volumes.
 */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { beforeAll, expect, test, vi } from "vitest";

import { PROJECT, run } from "../support/deploy/programs.ts";
import { WalkThrough } from "./walk-through.ts";

const IMAGE = "localhost/meridian:in-use";
const EU = "10.42.0.1:5001";
const US = "10.42.0.1:5002";
const SOON = { timeout: 90_000, interval: 1_000 };

if (process.env["MERIDIAN_TEST_KUBERNETES"] !== "1") throw new Error("run `make kubernetes`, which isolates this test");

const folder = join(homedir(), "in-use");
await mkdir(folder);
const shell = await WalkThrough.begin(folder);
const guide = await readFile(join(PROJECT, "docs/images-in-use.md"), "utf8");
const kubernetesGuide = await readFile(join(PROJECT, "docs/kubernetes.md"), "utf8");
const cronJob = await readFile(join(PROJECT, "deploy/in-use.yaml"), "utf8");

function fileInGuide(name: string, page = guide): string {
  const [, text = ""] = new RegExp(`^ {3}# ${name}\n(.*?)^ {3}\`\`\``, "ms").exec(page) ?? [];
  return text.replaceAll(/^ {3}/gm, "");
}

async function startNode(region: string, address: string, number: number): Promise<void> {
  const config = {
    node: `${region}-1`,
    region,
    data: `${region}-data`,
    listen: { registry: address, peer: `127.0.0.1:700${number}`, ops: `127.0.0.1:900${number}` },
    advertise: { registry: `https://${address}` },
    join: number === 1 ? [] : ["127.0.0.1:7001"],
    tls: { certFile: "certs/registry.crt", keyFile: "certs/registry.key" },
    auth: { adminPasswordFile: "password" },
    insecure: true,
  };
  await writeFile(join(folder, `${region}.yaml`), JSON.stringify(config));
  await shell.type(
    `meridian serve --config ${region}.yaml &>/var/log/in-use-${region}.log & echo $! >${region}.pid; disown`,
  );
  const logIn = async () => await shell.type(`meridian login ${address} -u admin --password-stdin <password`);
  await vi.waitFor(logIn, SOON);
}

async function stopNode(region: string): Promise<void> {
  await shell.type(`pid=$(<${region}.pid); kill $pid; while [[ -e /proc/$pid/exe ]]; do sleep 0.2; done`);
}

/** A later flag overrides an earlier one. */
async function restartKubelet(flags: string): Promise<void> {
  await shell.type(`
    pid=$(</run/kubelet.pid)
    mapfile -d '' arguments </proc/$pid/cmdline
    kill $pid; while [[ -e /proc/$pid/exe ]]; do sleep 0.2; done
    "\${arguments[@]}" ${flags} &>>/var/log/kubelet.log & disown`);
}

async function pullFailureOf(namespace: string): Promise<string> {
  return await shell.type(
    `kubectl get events -n ${namespace} --field-selector reason=Failed -o 'jsonpath={..message}'`,
  );
}

async function startPod(name: string, namespace = "shop"): Promise<void> {
  const flags = '--image-pull-policy Always --overrides \'{"spec": {"terminationGracePeriodSeconds": 0}}\'';
  await shell.type(`kubectl run ${name} -n ${namespace} --image ${US}/shop/web:v1 ${flags}`);
}

async function runningImageOf(pod: string): Promise<string> {
  return await shell.type(`
    kubectl wait pod ${pod} -n shop --for=condition=Ready --timeout=90s >/dev/null
    kubectl get pod ${pod} -n shop -o 'jsonpath={..imageID}'`);
}

/** Takes steps 3 to 5 of the guide with this text of `in-use.yaml`, and returns the job's log. */
async function reportByCronJob(manifests: string): Promise<string> {
  await writeFile(join(folder, "in-use.yaml"), manifests);
  return await shell.type(`
    meridian access grant reporter pull '**'; meridian in-use allow prod-us reporter
    sed -e 's|example.com/meridian:VERSION|${IMAGE}|; s|us.registry.example.com|${US}|' \\
      -e 's|value: ""|value: /var/run/registry/ca.crt|' in-use.yaml | kubectl apply -f -
    kubectl create configmap registry-ca -n meridian-in-use --from-file certs/ca.crt
    kubectl create job first --from cronjob/report -n meridian-in-use
    kubectl wait job first -n meridian-in-use --for=condition=Complete --timeout=90s
    kubectl logs job/first -n meridian-in-use`);
}

const tags = async () => (await shell.type(`meridian tags ${US}/shop/web`)).match(/^v\d/gm)?.toSorted();
let running: string;

beforeAll(async () => {
  await run("make", ["--old-file=console", "--old-file=bundle", "image", `IMAGE=${IMAGE}`]);
  await shell.type(`
    export DOCKER_CONFIG=$PWD/docker MERIDIAN_CA_FILE=$PWD/certs/ca.crt MERIDIAN_SERVER=https://${US}
    docker save ${IMAGE} | ctr -n k8s.io images import -
    kubectl create namespace shop; kubectl create namespace other
    kubectl get --raw /openid/v1/jwks >jwks.json
    openssl rand -base64 24 >password
    meridian cert create-ca; meridian cert create-server registry --host 10.42.0.1
    install -D certs/ca.crt /etc/containerd/certs.d/${US}/ca.crt`);
  await startNode("eu", EU, 1);
  await startNode("us", US, 2);
  const jwks = (await readFile(join(folder, "jwks.json"), "utf8")).trim();
  await writeFile(join(folder, "access.yaml"), fileInGuide("access.yaml").replaceAll("{ keys: [] }", jwks));
  await shell.type("meridian access apply access.yaml --yes");
  await shell.type(`
    echo 'replication: [{ match: "**", minRegions: 1 }]' | tee policy.yaml | meridian policy apply - --yes
    cp "$(command -v busybox)" .
    for tag in v1 v2 v3; do
      echo $tag >version
      tar -c busybox version | docker import -c 'CMD ["/busybox","sleep","inf"]' - localhost/web:$tag
      docker save --output $tag.tar localhost/web:$tag
      meridian push docker-archive:$tag.tar ${EU}/shop/web:$tag
    done
    # The machine has the layer already, so that its pull brings none of it to us.
    ctr -n k8s.io images import v1.tar`);
  running = `${US}/shop/web@${await shell.type(`meridian digest ${EU}/shop/web:v1`)}`;
});

test("a pod pulls by its service account once kubelets may request the audience, and another namespace does not", async () => {
  await writeFile(join(folder, "audience.yaml"), fileInGuide("audience.yaml", kubernetesGuide));
  const steps = await shell.type(`
    meridian access grant shop-pods pull 'shop/**' >/dev/null
    mkdir -p /etc/kubernetes
    meridian config client kubelet --region us --audience registry.example.com 2>&1 >/etc/kubernetes/credential-provider.yaml
    # Unlike the sandbox's own, this kubelet is no administrator.
    kubectl config view --flatten --raw | sed 's/token: test/token: kubelet/' >node.kubeconfig`);
  await restartKubelet(`--kubeconfig=$PWD/node.kubeconfig ${steps.match(/--image-\S+/g)?.join(" ")}`);

  await startPod("early");
  await expect.poll(async () => await pullFailureOf("shop"), SOON).toMatch(/401|403|denied|authoriz/);
  await shell.type("kubectl delete pod early -n shop; kubectl apply -f audience.yaml");
  await startPod("web");
  await startPod("web", "other");

  expect(await runningImageOf("web")).toBe(running);
  await expect.poll(async () => await pullFailureOf("other"), SOON).toContain("401");
  await shell.type("kubectl delete pod web -n other");
});

test("the CronJob reports the pod, and its region then stores the image whole", async () => {
  expect(await shell.type(`meridian replication ${US}/shop/web:v1`)).not.toMatch(/^us .*resident/m);

  const log = await reportByCronJob(cronJob);

  expect(log).toMatch(/prod-us in us: 1 ours, 0 missing, \d+ foreign/);
  const list = async (): Promise<unknown> => JSON.parse(await shell.type("meridian in-use prod-us --format json"));
  await expect.poll(list, SOON).toMatchObject({
    account: "reporter",
    platforms: [expect.stringMatching(/^linux\//)],
    canStart: "yes",
    images: [{ name: "shop/web", tag: "v1", digest: running.split("@")[1], state: "stored" }],
  });
});

test("retention deletes the unused sibling, and spares the running tag", async () => {
  await shell.type(
    `echo 'retention: [{ match: "shop/**", keepLast: 1 }]' >>policy.yaml; meridian policy apply policy.yaml --yes`,
  );

  const collect = async () => {
    await shell.type(`for node in ${EU} ${US}; do meridian gc run --server https://$node; done`);
    return await tags();
  };
  await expect.poll(collect, SOON).toEqual(["v1", "v3"]);
});

test("with the other region stopped and the machine's copy removed, a new pod starts", async () => {
  await stopNode("eu");
  await shell.type(`
    layer=$(docker inspect localhost/web:v1 --format '{{index .RootFS.Layers 0}}')
    ctr -n k8s.io snapshots info $layer >/dev/null
    kubectl delete pod web -n shop >/dev/null`);
  const removeCopy = async () =>
    await shell.type(`
      id=$(docker inspect localhost/web:v1 --format '{{.Id}}')
      ctr -n k8s.io images rm --sync $(ctr -n k8s.io images ls -q | grep -E '/web[:@]') $id >/dev/null
      ctr -n k8s.io snapshots ls | grep -c $layer || :`);
  await expect.poll(removeCopy, SOON).toBe("0");

  await startPod("replacement");

  expect(await runningImageOf("replacement")).toBe(running);
});

test("without OIDC rules, the CronJob reports as a robot", async () => {
  const [, commands = "", secret = ""] =
    /^### With a robot instead.*?```bash\n(.*?)```.*?`(- secret: .*?)`/ms.exec(guide) ?? [];
  await shell.type("kubectl delete namespace meridian-in-use; meridian in-use rm prod-us");
  await startNode("eu", EU, 1);
  await shell.type("echo 'oidc: []' >access.yaml; meridian access apply access.yaml --yes");
  await expect.poll(async () => await shell.type("meridian user list"), SOON).not.toContain("reporter");
  await shell.type(commands);

  const log = await reportByCronJob(cronJob.replace(/- serviceAccountToken:(?:\n.*){3}/, secret));

  expect(log).toMatch(/prod-us in us: 1 ours, 0 missing, \d+ foreign/);
});
