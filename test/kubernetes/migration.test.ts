/** The last release, installed with a Secret and an address for each node, moves to today's chart and values. Each test goes on from the one before. */
import { homedir } from "node:os";
import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";

import { PROJECT, run } from "../support/deploy/programs.ts";
import { LAST_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { Traffic } from "./traffic.ts";
import { WalkThrough } from "./walk-through.ts";

const IMAGE = "localhost/meridian";
/** The last version of the guide that sets up such a cluster. */
const GUIDE = "e2267764:docs/kubernetes.md";
const SOON = { timeout: 120_000, interval: 1_000 };
/** As in separate clusters, each node has a Service, and other regions know no other address. */
const HOSTS = `  hosts: [REGION-meridian-0.default.svc, REGION-meridian-1.default.svc]\n  service: { type: ClusterIP }\n`;

/** Upgrades each release with the values that it has, gives it `clusterSecret` with the same CA, and turns on tunnels. */
const MOVE = `
change() {
  helm upgrade $1 deploy/helm/meridian --reuse-values "\${@:2}" &&
    kubectl rollout status statefulset/$1-meridian --timeout=10m
}
for region in eu us; do change $region --set-string image.tag="$VERSION" || break; done
(umask 077; meridian cert create-secret --ca-dir certs --password-stdin < password > secret.yaml)
kubectl create --filename secret.yaml
kubectl create secret generic https-ca --from-file certs/ca.crt
for region in eu us; do
  change $region --set clusterSecret=meridian-cluster,extraCaSecret=https-ca,peers.tlsSecrets=,auth.adminPasswordSecret= || break
done
for region in eu us; do
  change $region --set peers.tunnel=true,peers.hosts= \\
    --set 'peers.join={https://eu.registry.example.com,https://us.registry.example.com}' || break
done
kubectl delete secret {eu,us}-{0,1}-peer admin
`;

if (process.env["MERIDIAN_TEST_KUBERNETES"] !== "1") throw new Error("run `make kubernetes`, which isolates this test");

const manual = await WalkThrough.begin(homedir());
const members = async () => await manual.type("meridian members --format json");
let traffic: Traffic;

beforeAll(async () => {
  await run("make", ["--old-file=console", "--old-file=bundle", "image", `IMAGE=${IMAGE}:next`]);
  await unpackRelease(LAST_RELEASE.commit, join(homedir(), "release"));
  await manual.type(`
    IMAGE=${IMAGE} VERSION=next
    # The release's sources, with today's Node and packages.
    printf 'FROM %s\\nCOPY . /app/release\\nENTRYPOINT %s\\n' $IMAGE:next '["node", "/app/release/nodes/bundle/start.mjs"]' >release/Dockerfile
    rm release/{node_modules,sources.tar}
    docker build --tag $IMAGE:${LAST_RELEASE.version} release
    docker save $IMAGE:{next,${LAST_RELEASE.version}} | ctr -n k8s.io images import -`);
});

test("the last release starts with a Secret and an address for each node", async () => {
  const { stdout: page } = await run("git", ["show", GUIDE]);
  const additions = Object.fromEntries(["eu", "us"].map((name) => [`${name}.yaml`, HOSTS.replaceAll("REGION", name)]));
  await manual.type("ln -sfn release/deploy deploy");

  await manual.follow("Two regions with TLS and accounts", { page, additions });
  traffic = await Traffic.begin(manual, ["eu", "us"]);

  expect(await members()).toContain("us-meridian-1.default.svc:7000");
  expect(await manual.type("kubectl get pods -o 'jsonpath={..spec..image}'")).not.toContain(":next");
});

test("it upgrades with its values, and moves to one Secret and tunnels, while no pull or push fails", {
  timeout: 1_200_000,
}, async () => {
  await manual.type(`ln -sfn '${PROJECT}/deploy' deploy`);

  const move = async () => await manual.type(MOVE);
  expect(await traffic.during("move", move)).toEqual([]);

  expect(await manual.type("kubectl get services -o name")).not.toMatch(/meridian-\d/);
  expect(await members()).toContain("us-1.us.registry.example.com.invalid:7000");
});

test("both regions then serve every image, and replicate new ones", async () => {
  await expect.poll(async () => await manual.type("meridian status"), SOON).toContain("4 of 4 nodes reachable");
  await traffic.push("eu", "last");
  await expect.poll(async () => await traffic.pullAll(["last"]), SOON).toBeUndefined();

  await traffic.pullAll();
});
