/**
 * Stands in for Kubernetes clusters that share only the internet. Each is a network namespace, with its pods on loopback,
 * where no other cluster can reach them, and with nginx on port 443 as its ingress controller.
 */
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Type } from "typebox";
import { createCa, issueNodeCertificate } from "../../../nodes/platform/tls/ca.ts";
import { eventually } from "../eventually.ts";
import { objectsIn } from "./chart.ts";
import { Pod, type Secrets } from "./chart-pods.ts";
import { nginxMainFile, WEBSOCKET_PROXY } from "./nginx.ts";
import { type Daemon, PrivateMachine } from "./private-machine.ts";

/** The ingress closes a connection on which a pod has sent nothing for this long. */
export const IDLE_SECONDS = 30;
const READY_WITHIN_MS = 120_000;

const Named = Type.Object({ name: Type.String() });
const Path = Type.Object({ path: Type.String(), backend: Type.Object({ service: Named }) });
const Rule = Type.Object({ http: Type.Object({ paths: Type.Array(Path) }) });
const Ingress = Type.Object({ spec: Type.Object({ rules: Type.Array(Rule) }) });
const ServiceOfAllPods = Type.Object({
  metadata: Named,
  spec: Type.Object({ publishNotReadyAddresses: Type.Literal(true) }),
});

type Plan = { readonly region: string; readonly replicas: number; readonly isBehindNat: boolean };

export function hostOf(region: string): string {
  return `${region}.registry.test`;
}

export class Cluster {
  readonly region: string;
  readonly host: string;
  readonly machine: PrivateMachine;
  readonly pods: readonly Pod[];
  #rendered = "";
  #ingress: Daemon | undefined;

  constructor(machine: PrivateMachine, { region, replicas }: Plan) {
    this.region = region;
    this.host = hostOf(region);
    this.machine = machine;
    this.pods = Array.from(
      { length: replicas },
      (_, index) => new Pod(machine, `${region}-meridian-${index}`, `127.0.0.${11 + index}`),
    );
  }

  /** Creates the pods anew, and does not wait for them. */
  async install(rendered: string, secrets: Secrets): Promise<void> {
    this.#rendered = rendered;
    await rm(this.#at("ready"), { force: true });
    for (const pod of this.pods) await pod.start(rendered, secrets);
    if (this.#ingress === undefined) await this.startIngress();
  }

  async deletePodsAndVolumes(): Promise<void> {
    for (const pod of this.pods) await pod.stop();
    for (const pod of this.pods) await rm(join(pod.root, "data"), { recursive: true });
  }

  /** Until this resolves, only the Services that publish pods that are not ready have endpoints. */
  async awaitReady(): Promise<void> {
    for (const pod of this.pods) {
      let health = "";
      const isReady = async (): Promise<boolean> => {
        health = await this.machine.shell(`sleep 0.3; curl -s ${pod.address}:9000/healthz/serving || true`);
        return health === "ok\n";
      };
      await eventually(isReady, READY_WITHIN_MS).catch(() => {
        throw new Error(`${pod.name} is not ready: ${health}`);
      });
    }
    await writeFile(this.#at("ready"), "");
  }

  async startIngress(): Promise<void> {
    const ofAllPods = objectsIn(this.#rendered, ServiceOfAllPods).map(({ metadata }) => metadata.name);
    const paths = objectsIn(this.#rendered, Ingress)[0]?.spec.rules[0]?.http.paths ?? [];
    const locations = paths.map(({ path, backend }) => {
      const gate = ofAllPods.includes(backend.service.name) ? "" : `if (!-f ${this.#at("ready")}) { return 503; }`;
      return `location ${path} { ${gate} proxy_pass http://pods; }`;
    });
    const http = `
      error_log stderr info;
      upstream pods { ${this.pods.map(({ address }) => `server ${address}:5000 max_fails=0;`).join(" ")} }
      server {
        listen 443 ssl;
        ssl_certificate ingress.pem;
        ssl_certificate_key ingress.pem;
        client_max_body_size 0;
        ${WEBSOCKET_PROXY}
        proxy_request_buffering off;
        proxy_read_timeout ${IDLE_SECONDS}s;
        proxy_set_header Host $http_host;
        proxy_set_header X-Forwarded-For $remote_addr;
        proxy_set_header X-Forwarded-Proto https;
        ${locations.join("\n")}
      }`;
    await writeFile(this.#at("nginx.conf"), nginxMainFile(http));
    this.#ingress = this.machine.daemon("nginx", `nginx -e stderr -p ${this.machine.folder} -c nginx.conf`);
  }

  async killIngress(): Promise<void> {
    await this.#ingress?.kill();
  }

  async ingressLog(): Promise<string> {
    return await readFile(this.#at("nginx.log"), "utf8");
  }

  #at(name: string): string {
    return join(this.machine.folder, name);
  }
}

export type Internet = AsyncDisposable & {
  readonly router: PrivateMachine;
  /** Has signed the certificates of the ingresses. Each machine has it as `public.crt`. */
  readonly publicCa: string;
  readonly clusters: readonly Cluster[];
};

export async function startInternet(folder: string, plans: readonly Plan[]): Promise<Internet> {
  await using starting = new AsyncDisposableStack();
  const ca = await createCa(30);
  const subnetOf = (plan: Plan): string => `${plan.isBehindNat ? "10.0" : "198.18"}.${plans.indexOf(plan)}`;
  const recordsFor = (viewer?: Plan): string[] =>
    plans
      .filter((plan) => plan === viewer || !plan.isBehindNat)
      .map((plan) => `${subnetOf(plan)}.2 ${hostOf(plan.region)}`);
  const startMachine = async (name: string, viewer?: Plan): Promise<PrivateMachine> => {
    await mkdir(join(folder, name));
    const machine = starting.use(await PrivateMachine.start(join(folder, name)));
    await writeFile(join(machine.folder, "hosts"), ["127.0.0.1 localhost", ...recordsFor(viewer), ""].join("\n"));
    await writeFile(join(machine.folder, "resolv.conf"), "nameserver 127.0.0.1\n");
    await writeFile(join(machine.folder, "public.crt"), ca.cert);
    await machine.shell("mount --bind hosts /etc/hosts; mount --bind resolv.conf /etc/resolv.conf");
    return machine;
  };

  const router = await startMachine("router");
  await router.shell("echo 1 > /proc/sys/net/ipv4/ip_forward");
  const clusters = await Array.fromAsync(plans, async (plan) => {
    const { region } = plan;
    const [machine, subnet] = [await startMachine(region, plan), subnetOf(plan)];
    await router.shell(`
      ip link add name ${region} type veth peer name wan netns ${machine.pid}
      ip address add ${subnet}.1/24 dev ${region}
      ip link set dev ${region} up`);
    await machine.shell(
      `ip address add ${subnet}.2/24 dev wan; ip link set wan up; ip route add default via ${subnet}.1`,
    );
    if (plan.isBehindNat) await router.shell(`nft '${natRules(region)}'`);
    const { cert, key } = await issueNodeCertificate(ca, {
      node: "web",
      hosts: [hostOf(region)],
      days: 30,
      isServerOnly: true,
    });
    await writeFile(join(machine.folder, "ingress.pem"), cert + key);
    const cluster = new Cluster(machine, plan);
    for (const pod of cluster.pods) await pod.register();
    return cluster;
  });
  return Object.assign(starting.move(), { router, publicCa: ca.cert, clusters });
}

function natRules(device: string): string {
  const out = `chain out { type nat hook postrouting priority 100; iifname "${device}" masquerade; }`;
  const inbound = `chain inbound { type filter hook forward priority 0; oifname "${device}" ct state new drop; }`;
  return `table ip behind-nat { ${out}; ${inbound}; }`;
}
