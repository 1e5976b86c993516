/** A region as users deploy it: real processes that `init` and `join` have set up, behind a generated proxy. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse, stringify } from "yaml";
import { nginxMainFile } from "../deploy/nginx.ts";
import { type Daemon, PrivateMachine } from "../deploy/private-machine.ts";
import { eventually } from "../eventually.ts";
import { S3_ENVIRONMENT } from "../servers/s3-server.ts";
import { temporaryFolder } from "../temporary-folder.ts";
import { ON_BUCKET, startBucket } from "./region-bucket.ts";

export const NAME = "registry.example.com";
export const PATIENCE_MS = 180_000;
/** The address of the load balancer. */
export const FRONT = "127.0.0.10";

const FIRST = "eu-1";
const PASSWORD_FILE = `${FIRST}/admin-password`;
const ENVIRONMENT = { SSL_CERT_FILE: `${FIRST}/ca.crt`, MERIDIAN_CA_FILE: `${FIRST}/ca.crt` };
const POLL_MS = 250;

export class DeployedRegion implements AsyncDisposable {
  readonly machine: PrivateMachine;
  readonly #remove: () => Promise<void>;
  /** Further keys of each node's configuration. */
  readonly #settings: object;
  /** The registry's port of each node. Its peer port and ops port are the next two. */
  readonly #ports = new Map<string, number>();
  readonly #processes = new Map<string, Daemon>();
  readonly #edges = new Set<string>();
  #haproxy: Daemon | undefined;
  #hasBucket = false;
  #hasTunnels = false;

  private constructor(machine: PrivateMachine, remove: () => Promise<void>, settings: object) {
    this.machine = machine;
    this.#remove = remove;
    this.#settings = { trustedProxies: ["127.0.0.1"], ...settings };
  }

  /** Starts no node yet. */
  static async create(settings: object = {}): Promise<DeployedRegion> {
    const { path, remove } = await temporaryFolder();
    const region = new DeployedRegion(await PrivateMachine.start(path), remove, settings);
    await region.write("hosts", `${FRONT} ${NAME}\n127.0.0.1 localhost\n`);
    await region.shell("mount --bind hosts /etc/hosts; mount -t tmpfs none /var/lib");
    return region;
  }

  /** The nodes of eu that are added from now on keep their blobs in one bucket. */
  async addBucket(): Promise<void> {
    await startBucket(this.machine);
    this.#hasBucket = true;
  }

  /** Other regions reach the nodes that are added from now on through tunnels. */
  useTunnels(): void {
    this.#hasTunnels = true;
  }

  async write(name: string, text: string): Promise<void> {
    await writeFile(join(this.machine.folder, name), text);
  }

  async read(name: string): Promise<string> {
    return await readFile(join(this.machine.folder, name), "utf8");
  }

  async shell(script: string, environment: NodeJS.ProcessEnv = {}): Promise<string> {
    return await this.machine.shell(script, { ...ENVIRONMENT, ...environment });
  }

  /** Returns a node's own `host:port`. */
  registryOf(node: string): string {
    return `127.0.0.1:${this.#ports.get(node)}`;
  }

  urlOf(node: string): string {
    return `${this.#edges.has(node) ? "http" : "https"}://${this.registryOf(node)}`;
  }

  /** Runs `meridian` as the administrator, at a node's own address. */
  async admin(line: string, node = FIRST, program = "meridian"): Promise<string> {
    const environment = { DOCKER_CONFIG: "admin", MERIDIAN_SERVER: this.urlOf(node) };
    return await this.shell(`${program} ${line}`, environment);
  }

  /** Sets up a node, of the region that its name begins with, and starts it. The first must be eu-1. */
  async add(node: string, program = "meridian", ownSettings: object = {}): Promise<void> {
    const port = this.#assignPort(node);
    const place = `--region ${node.slice(0, node.indexOf("-"))} --host 127.0.0.1${this.#hasTunnels ? " --tunnel" : ""}`;
    const files = `--dir ${node} --ports ${port},${port + 1},${port + 2}`;
    if (node === FIRST) {
      await this.shell(`${program} init ${place} --shared ${NAME} ${files}`);
    } else {
      await this.admin(`members invite ${node} ${place} > ${node}.token`);
      await this.shell(`${program} join - ${files} < ${node}.token`, { XDG_CONFIG_HOME: `${node}.home` });
    }
    const storage = this.#hasBucket && node.startsWith("eu-") ? { storage: ON_BUCKET } : {};
    await this.configure(node, { ...this.#settings, ...storage, ...ownSettings });
    await this.start(node, program);
    await this.admin(`login 127.0.0.1:${port} -u admin --password-stdin < ${PASSWORD_FILE}`, node);
  }

  /** Starts an edge without TLS or accounts, which follows everything through the load balancer. */
  async addEdge(node: string, authFile: string, program = "meridian"): Promise<void> {
    const port = this.#assignPort(node);
    const config = {
      node,
      data: `${node}/data`,
      listen: { registry: `127.0.0.1:${port}`, ops: `127.0.0.1:${port + 2}` },
      follow: { url: `https://${NAME}`, match: "**" },
      upstreamAuthFile: join(this.machine.folder, authFile),
    };
    await this.shell(`mkdir ${node}`);
    await this.write(`${node}/config.yaml`, JSON.stringify(config));
    this.#edges.add(node);
    await this.start(node, program);
  }

  /** Replaces these top-level keys of the node's configuration, from its next start on. */
  async configure(node: string, settings: object): Promise<void> {
    const file = `${node}/config.yaml`;
    await this.write(file, stringify({ ...parse(await this.read(file)), ...settings }));
  }

  /** Resolves when the node passes a health check, by default that of the load balancer. */
  async start(node: string, program = "meridian", check = "healthz/region"): Promise<void> {
    const command = `${program} serve --config ${node}/config.yaml`;
    const environment = this.#edges.has(node) ? { NODE_EXTRA_CA_CERTS: `${FIRST}/ca.crt` } : S3_ENVIRONMENT;
    this.#processes.set(node, this.machine.daemon(node, command, environment));
    await this.until(async () => (await this.opsPage(node, check)) === "ok\n");
  }

  async stop(node: string, signal: "SIGTERM" | "SIGKILL" = "SIGTERM"): Promise<void> {
    const process = this.#processes.get(node);
    process?.signal(signal);
    await process?.exited;
  }

  /** Returns an empty text if the node does not answer. */
  async opsPage(node: string, path: string): Promise<string> {
    return await this.shell(`curl -s -m 10 127.0.0.1:${(this.#ports.get(node) ?? 0) + 2}/${path} || true`);
  }

  /** Generates HAProxy's file, and starts it, or reloads it as its service does: the old process ends its requests. */
  async loadHaproxy(program = "meridian"): Promise<void> {
    await this.#generate("haproxy", program);
    if (this.#haproxy === undefined) this.#haproxy = this.machine.daemon("haproxy", "haproxy -W -f haproxy.conf");
    else this.#haproxy.signal("SIGUSR2");
  }

  async startNginx(): Promise<void> {
    await this.#generate("nginx", "meridian");
    await this.write("nginx.main", nginxMainFile("include nginx.conf;"));
    this.machine.daemon("nginx", `nginx -p ${this.machine.folder} -e stderr -c nginx.main`);
  }

  /** Resolves when the load balancer sends requests to exactly these nodes. */
  async untilBalancedOver(nodes: readonly string[]): Promise<void> {
    const requests = `curl -s -m 10 --cacert ${FIRST}/ca.crt -o /dev/null -w '%header{meridian-node}\\n' https://${NAME}/v2/`;
    await this.until(async () => {
      const answers = await this.shell(`for _ in $(seq 12); do ${requests} || true; done`);
      return new Set(answers.trim().split("\n")).symmetricDifference(new Set(nodes)).size === 0;
    });
  }

  /** Polls slowly enough to leave the processor to the nodes. */
  async until(isMet: () => Promise<boolean>): Promise<void> {
    await eventually(async () => (await isMet()) || (await sleep(POLL_MS, false)), PATIENCE_MS);
  }

  /** Returns the nodes' warnings and errors, for the report of a failed test. */
  async problems(): Promise<string> {
    const wanted = `'"level":"(warn|error)"|has not confirmed|Server .* is '`;
    const lines = await this.shell(`grep -hE ${wanted} *.log | grep -v 'configuration warning' | cut -c -300`);
    return lines.slice(-20_000);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.machine[Symbol.asyncDispose]();
    await this.#remove();
  }

  #assignPort(node: string): number {
    const port = 5000 + 10 * this.#ports.size;
    this.#ports.set(node, port);
    return port;
  }

  async #generate(proxy: "haproxy" | "nginx", program: string): Promise<void> {
    const { folder } = this.machine;
    await this.shell(`[ -e front.pem ] || meridian cert create-server proxy --dir ${FIRST} --host ${NAME}
      cat ${FIRST}/proxy.crt ${FIRST}/proxy.key > front.pem`);
    const options = `--listen ${FRONT}:443 --region eu --cert ${folder}/front.pem --registry-ca ${folder}/${FIRST}/ca.crt`;
    await this.admin(`config front ${proxy} ${options} > ${proxy}.conf`, FIRST, program);
  }
}
