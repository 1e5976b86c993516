/** The walk-through of docs/kubernetes.md on real pods. Each test goes on from the one before. */
import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { beforeAll, expect, test } from "vitest";

import { run } from "../support/deploy/programs.ts";
import { LAST_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { startScriptedServer } from "../support/servers/scripted-server.ts";
import { ServiceClient } from "./service-client.ts";
import { layerOf, Traffic } from "./traffic.ts";
import { WalkThrough } from "./walk-through.ts";

const IMAGE = "localhost/meridian";
/** Longer than the pause before a pod is stopped and a node's default grace together. */
const UPLOAD_SECONDS = 30;
/** Where pods reach this process. */
const MACHINE = "10.42.0.1";
const REFERENCE = { page: await readFile("docs/reference/kubernetes.md", "utf8") };
const SOON = { timeout: 120_000, interval: 1_000 };

if (process.env["MERIDIAN_TEST_KUBERNETES"] !== "1") throw new Error("run `make kubernetes`, which isolates this test");

const manual = await WalkThrough.begin(homedir());
let traffic: Traffic;
let us: ServiceClient;
let firstToken: string;

/** A field of each node's pod, by `REGION/POD`. */
async function pods(field: string) {
  const columns = `custom-columns=:.metadata.namespace,:.metadata.name,:${field}`;
  const table = await manual.type(`kubectl get pods -Al app.kubernetes.io/name=meridian --no-headers -o '${columns}'`);
  return Object.fromEntries(
    table.matchAll(/^(\S+) +(\S+) +(\S+)/gm).map(([, region, pod, value]) => [`${region}/${pod}`, value]),
  );
}

const containers = async () => await pods(".status.containerStatuses[0].containerID");
const status = async () => await manual.type("meridian status");
const readiness = async () => await pods(".status.containerStatuses[0].ready");

/** Sends `bytes` so slowly that they end well after `pod` was told to stop. */
async function* outlasting(pod: string, bytes: Buffer) {
  const step = 200;
  let at = 0;
  for (let left = UPLOAD_SECONDS; left > 0; at += step) {
    yield bytes.subarray(at, at + step);
    await delay(1_000);
    if (left < UPLOAD_SECONDS || (await pods(".metadata.deletionTimestamp"))[pod] !== "<none>") left -= 1;
  }
  yield bytes.subarray(at);
}

async function secretValue(key: string): Promise<string> {
  return atob(await manual.type(`kubectl --context eu get secret meridian-cluster -o 'jsonpath={.data.${key}}'`));
}

/** `login` is `NAME:PASSWORD`. */
async function expectRefused(login: string) {
  for (const region of ["eu", "us", "ap"]) {
    const client = new ServiceClient(region, await manual.type("cat certs/ca.crt"), login);
    await expect.poll(async () => await client.node().catch(String), SOON).toContain("with 401");
  }
}

/** Runs the backup's CronJob now. @throws unless it succeeds. */
async function backUp(cronJob: string, context = "") {
  await manual.type(`
    kubectl ${context} create job now --from cronjob/${cronJob}
    kubectl ${context} wait job/now --for=condition=Complete --timeout=6m
    kubectl ${context} delete job/now`);
}

async function expectEverything() {
  // The Ingress controller follows the pods' readiness a moment later.
  await expect.poll(async () => await traffic.pullAll(["first"]), SOON).toBeUndefined();
  await expect.poll(status, SOON).toContain("6 of 6 nodes reachable");
  await traffic.pullAll();
}

beforeAll(async () => {
  await run("make", ["--old-file=console", "--old-file=bundle", "image", `IMAGE=${IMAGE}:first`]);
  await manual.type(`
    IMAGE=${IMAGE} VERSION=first
    # The kubelet shares this home, and would fall back on the administrator's login in ~/.docker.
    export DOCKER_CONFIG=$PWD/docker
    docker save $IMAGE:first | ctr -n k8s.io images import -
    ctr -n k8s.io images tag $IMAGE:first $IMAGE:next
    # With a file of its own, so that the runtime has none of its layers.
    cp "$(command -v busybox)" . && date >built
    tar -c busybox built | docker import -c 'CMD ["/busybox","sleep","inf"]' - app
    docker save --output app.tar app`);
  // What the guide expects of the three clusters, for each of which a namespace stands.
  await manual.type(`
    meridian cert create-ca
    MERIDIAN_CA_FILE=$PWD/certs/ca.crt
    for region in eu us ap; do
      kubectl create namespace $region
      kubectl config set-context $region --cluster test --user test --namespace $region
      meridian cert create-server $region --host $region.registry.example.com
      kubectl --context $region create secret tls registry-tls --cert certs/$region.crt --key certs/$region.key
      kubectl --context $region create secret generic company-ca --from-file certs/ca.crt
    done
    install -D certs/ca.crt /etc/containerd/certs.d/us.registry.example.com/ca.crt`);
});

test("a first release takes a push through a port-forward", async () => {
  expect(await manual.follow("Try it")).toMatch(/sha256:[0-9a-f]{64}/);
});

test("the last release's chart upgrades with a Secret that has no token, and gets one after a new password", async () => {
  await unpackRelease(LAST_RELEASE.commit, join(homedir(), "release"));
  await manual.type(`
    echo 'the first password' >first-password
    meridian cert create-secret old --password-stdin <first-password | grep -v jobs-token | kubectl create --filename -
    echo '{ clusterSecret: old, trustedProxies: [10.42.0.0/16], policy: { replication: [] }, backup: { schedule: "0 3 1 1 *" } }' >old.yaml
    for chart in {release/,}deploy/helm/meridian; do
      helm upgrade --install old $chart --values old.yaml --set-string image.repository=$IMAGE,image.tag=$VERSION --wait --wait-for-jobs
    done
    address=$(kubectl get service old-meridian -o 'jsonpath={.spec.clusterIP}')
    echo 'the second password' | MERIDIAN_SERVER=http://$address:5000 MERIDIAN_USERNAME=admin MERIDIAN_PASSWORD_FILE=first-password \\
      meridian user passwd admin --password-stdin
    kubectl patch secret old --patch "stringData: { jobs-token: '$(openssl rand -hex 32)' }"`);
  await expect
    .poll(async () => await manual.type("kubectl logs old-meridian-0"), SOON)
    .toContain("loaded the Jobs' token");

  await backUp("old-meridian-backup");

  await manual.type("helm uninstall old --wait; kubectl delete pvc data-old-meridian-0 old-meridian-backups");
});

test("three regions start from cold with TLS and accounts, and meet through their ingresses", async () => {
  await manual.follow("Three regions", { additions: { "common.yaml": "extraCaSecret: company-ca\n" } });

  traffic = await Traffic.begin(manual, ["eu", "us", "ap"]);
  us = traffic.clientOf("us");

  await expect.poll(status, SOON).toContain("6 of 6 nodes reachable");
  const stranger = new ServiceClient("us", await manual.type("cat certs/ca.crt"), "stranger:guess");
  await expect(stranger.pull("first", layerOf("first"))).rejects.toThrow("401");
});

test("Jobs apply the policy and the access file to all regions, and no node restarts", async () => {
  const before = await containers();

  await manual.follow("Policy, permissions and backups");

  expect(await manual.type("meridian policy show --server https://ap.registry.example.com")).toContain("copies: 2");
  expect(await manual.type("meridian access test kubelet pull app")).toContain("yes");
  expect(await containers()).toEqual(before);
});

test("once the password of admin is changed, the first one opens nothing, and a Job still succeeds", async () => {
  await manual.type("echo 'the second password' | meridian user passwd admin --password-stdin");
  await expectRefused(`admin:${await secretValue("password")}`);
  await manual.type(
    "echo 'the second password' | meridian login -u admin --password-stdin --also {us,ap}.registry.example.com",
  );

  await backUp("meridian-backup", "--context eu");

  expect(await manual.type("meridian audit --action backup --limit 1")).toContain("chart-jobs");
});

test("the Jobs' token is revoked in all regions, and replaced in one, while no node restarts", async () => {
  const before = await containers();
  firstToken = await secretValue("jobs-token");

  await manual.follow("The Jobs' login", REFERENCE);

  await expectRefused(`chart-jobs:${firstToken}`);
  await expect.poll(async () => await manual.type("meridian robot list"), SOON).toContain("chart-jobs");
  await backUp("meridian-backup", "--context eu");
  expect(await containers()).toEqual(before);
});

test("the kubelet pulls in us what was pushed to eu", async () => {
  await manual.follow("Pulling from pods");

  const digest = await manual.type("meridian digest eu.registry.example.com/app:v1");
  expect(await manual.type("kubectl --context us get pod app -o 'jsonpath={..imageID}'")).toBe(
    `us.registry.example.com/app@${digest}`,
  );
});

test("no pull and no push fails through a rolling upgrade, and a slow upload finishes", async () => {
  const slow = layerOf("slow");
  const slowly = { node: "us-1", chunks: outlasting("us/meridian-1", slow.bytes) };
  await manual.type("VERSION=next");

  const upgrade = async () => await Promise.all([manual.follow("Upgrading"), us.push("slow", slow, slowly)]);
  expect(await traffic.during("upgrade", upgrade)).toEqual([]);
  traffic.pushed.push("slow");

  expect(new Set(Object.values(await pods(".spec.containers[0].image")))).toEqual(new Set([`${IMAGE}:next`]));
});

/** What the guide says of a name that has left before. */
const ADD_AGAIN = `
  echo 'replicas: 3' >> us.yaml
  deploy us
  kubectl --context us wait pod/meridian-2 --for=create --timeout=1m
  kubectl --context us wait pod/meridian-2 --for=jsonpath='{.status.phase}'=Running --timeout=1m
  timeout 30 bash -c 'until kubectl --context us logs meridian-2 | grep "the node is ready"; do sleep 1; done'
  meridian members admit us-2
  kubectl --context us wait pod/meridian-2 --for=condition=Ready --timeout=1m`;

test.each(["first", "second"])(
  "none fails while a node is added and removed a %s time, and no other pod restarts",
  async (time) => {
    const before = await containers();

    const add = async () => await (time === "first" ? manual.follow("Adding a node") : manual.type(ADD_AGAIN));
    expect(await traffic.during(`${time}-scale-up`, add)).toEqual([]);
    expect(await manual.type("meridian members")).toMatch(/us-2 .*alive/);
    expect(await traffic.during(`${time}-scale-down`, async () => await manual.follow("Removing a node"))).toEqual([]);

    expect(await containers()).toEqual(before);
    expect(await manual.type("meridian members")).toMatch(/us-2 .*left/);
  },
);

test("a drained pod gets no requests until it is undrained", async () => {
  await manual.type("meridian members drain us-0");
  await expect.poll(readiness).toMatchObject({ "us/meridian-0": "false", "us/meridian-1": "true" });
  const answering = async () => new Set(await Promise.all(Array.from({ length: 20 }, async () => await us.node())));
  await expect.poll(answering).toEqual(new Set(["us-1"]));

  await manual.type("meridian members undrain us-0");
  await expect.poll(answering).toEqual(new Set(["us-0", "us-1"]));
});

test("a region that only dials out takes pushes, and gets those of the others", async () => {
  await manual.follow("A region without an inbound address");

  expect(await manual.type("kubectl --context ap get ingress,service -o yaml")).not.toContain("meridian-tunnel");
  await expect.poll(status, SOON).toContain("6 of 6 nodes reachable");
  await traffic.push("ap", "from-ap");
  await traffic.push("eu", "to-ap");
  await expect.poll(async () => await traffic.pullAll(["from-ap", "to-ap"]), SOON).toBeUndefined();
});

test("after all pods were stopped at once, all regions serve everything that was pushed", async () => {
  await manual.type(`
    for region in eu us ap; do kubectl --context $region scale statefulset meridian --replicas=0; done
    kubectl wait pod -Al app.kubernetes.io/name=meridian --for=delete --timeout=3m
    for region in eu us ap; do kubectl --context $region scale statefulset meridian --replicas=2; done
    for region in eu us ap; do kubectl --context $region rollout status statefulset meridian --timeout=3m; done`);

  await expectEverything();
});

test("a backup outlasts its release, and restores the images, policy and accounts of all regions", async () => {
  const volumes = async () => (await manual.type("kubectl get pvc -Ao 'jsonpath={..volumeName}'")).split(" ");
  const before = await volumes();

  await manual.follow("Restoring a backup");

  expect((await volumes()).filter((volume) => before.includes(volume))).toHaveLength(1);
  await expectEverything();
  expect(await manual.type("meridian policy show --server https://us.registry.example.com")).toContain("copies: 2");
  // The Secrets of us and ap still have it.
  await expectRefused(`chart-jobs:${firstToken}`);
  await backUp("meridian-backup", "--context eu");
});

test("Jobs set OIDC rules, single sign-on, a webhook and their secrets for all regions, and no node restarts", async () => {
  await using chat = await startScriptedServer(() => ({}), MACHINE);
  const before = await containers();
  await manual.type(`echo 'a secret' >sso-client; echo http://${chat.host}/hook >chat-url`);

  await manual.follow("OIDC, single sign-on and webhooks", REFERENCE);

  const atAp = async (line: string) => await manual.type(`meridian ${line} --server https://ap.registry.example.com`);
  await expect.poll(async () => await atAp("access export"), SOON).toMatch(/ci\/\{repository\}.*id\.example\.com/s);
  await expect.poll(async () => await atAp("secret list"), SOON).toMatch(/^chat-url +ok .*^sso-client +ok /ms);
  expect(chat.received.map(({ url }) => url.pathname)).toContain("/hook");
  expect(await containers()).toEqual(before);
});

test("without Helm's releases, a policy is changed and changed back, by Jobs with a login of their own", async () => {
  const copies = async () => /copies: (\d)/.exec(await manual.type("meridian policy show"))?.[1];
  await manual.type(`
    token=$(meridian robot add jobs); meridian access grant jobs admin '**'
    kubectl --context eu create secret generic jobs --from-literal username=jobs --from-literal password="$token"
    echo 'jobs: { credentialsSecret: jobs }' >>eu.yaml`);

  for (const count of ["1", "2", "1"]) {
    await manual.type(`sed -i 's/copies: ./copies: ${count}/' eu.yaml`);
    await manual.follow("Policy and access", REFERENCE);
    await expect.poll(copies, SOON).toBe(count);
  }

  expect(await manual.type("meridian audit --action policy --limit 1")).toContain("jobs");
});
