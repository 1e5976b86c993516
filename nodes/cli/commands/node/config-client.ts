import { Argument, type Command, InvalidArgumentError } from "commander";
import { UPSTREAMS_API, type UpstreamsJson } from "../../../../shared/api/upstreams.ts";
import { parseHostPort } from "../../../../shared/host-port.ts";
import { isHub } from "../../../../shared/policy/sections/upstreams.ts";
import { isPublicRegistry, upstreamForHost } from "../../../../shared/policy/upstream-names.ts";
import type { Chain } from "../../../platform/tls/chain.ts";
import { caSteps, hasAccounts, loginStep } from "../../config/client-steps.ts";
import { credentialProvider } from "../../config/credential-provider.ts";
import { endpointsFor, MIRROR_FILES, type Mirrors, type Runtime } from "../../config/mirror-files.ts";
import { neverRuleWarnings, sharedAddressWarnings, unstatedRegionNote } from "../../config/mirror-warnings.ts";
import { inRegions, type NodeAddress, nearestFirst, nodeAddresses, parseRegions } from "../../config/nearest-nodes.ts";
import { ADD_REGISTRY_CA, defaultRegistryCa, hasPrivateCa, warnOfMissingName } from "../../config/registry-trust.ts";
import { dockerMirrors, type MirrorAddress, mirroredUpstreams, parseMirrors } from "../../config/upstream-mirrors.ts";
import { examples, type ServerOptions, withHttpOptions, withOutputOptions, withServerOption } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { ObservedCertificates } from "../../remote/observed-certificates.ts";
import { usageError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";

type Client = Runtime | "kubelet";

type ClientOptions = ServerOptions & {
  readonly region?: string;
  readonly regions?: readonly string[];
  readonly registry?: string;
  readonly registryCa?: string;
  readonly audience?: string;
  readonly mirror?: readonly MirrorAddress[];
};

type MirrorList = {
  readonly client: ManagementClient;
  readonly region: string;
  readonly isRegionStated: boolean;
  readonly listed: readonly NodeAddress[];
  readonly all: readonly NodeAddress[];
};

export function defineClient(config: Command, session: Session): void {
  withServerOption(withHttpOptions(withOutputOptions(config.command("client"))))
    .description(
      "Print a container runtime's mirror list: the nearest node first, the others as fallbacks. For the kubelet, print a credential provider with which pods pull by their service account.",
    )
    .addArgument(new Argument("<runtime>", "whose file to print").choices([...Object.keys(MIRROR_FILES), "kubelet"]))
    .option("--region <name>", "where the clients are (default: the region of --server)")
    .option("--regions <names>", "eu,us: only these regions as fallbacks (default: all)", parseRegions)
    .option(
      "--registry <host>",
      "the host in image names (default: that of the hub or advertise.shared, else of the nearest node)",
      parseRegistry,
    )
    .option("--registry-ca <path>", "where the clients keep the certificate of a private CA (default: as on this node)")
    .option(
      "--mirror <addresses>",
      "for docker: the port of listen.mirror, or URLs with commas between them",
      parseMirrors,
    )
    .option("--audience <name>", "for kubelet: the audience of the OIDC rule (default: the host in image names)")
    .addHelpText(
      "after",
      examples([
        ["meridian config client containerd --region eu > hosts.toml", "its first line says where it belongs"],
        ["meridian config client k3s --region us --registry registry.example.com", "one image name in all regions"],
        ["meridian config client podman --region eu --regions eu,uk", "no fallback outside these regions"],
        ["meridian config client containerd --registry docker.io", "the file for an upstream"],
        ["meridian config client docker --mirror 5001", "Docker Hub through the default upstream"],
        ["meridian config client kubelet > credential-provider.yaml", "pods pull without a secret"],
      ]),
    )
    .action(async (runtime: Client, options: ClientOptions) => await printFile(runtime, options, session));
}

async function printFile(runtime: Client, options: ClientOptions, session: Session): Promise<void> {
  const isDocker = runtime === "docker";
  checkOptionsFor(runtime, options);
  const certificates = new ObservedCertificates();
  const client = await findServer({ ...options, onCertificate: certificates.onCertificate }, session);
  const cluster = await client.cluster(session.signal);
  const status = await client.request(UPSTREAMS_API.status, {}, session.signal);
  const rules = status.upstreams.filter((rule) => !isHub(rule));
  const hub = URL.parse(status.upstreams.find(isHub)?.url ?? "") ?? undefined;
  const region = options.region ?? cluster.region;
  const lag = await client.lag(session.signal);
  const all = nodeAddresses(cluster, session);
  const nearest = nearestFirst(inRegions(all, region, options.regions), region, { cluster, lag }, session);
  // The nodes of a region may advertise one load balancer.
  const nodes = [...new Map(nearest.map(({ url }) => [url.origin, url])).values()];
  const endpoints = isDocker ? dockerMirrors(rules, nodes, options.mirror ?? []) : nodes;
  const sharedHost = hub?.host ?? URL.parse(cluster.shared ?? "")?.host;
  const registry = isDocker ? "docker.io" : (options.registry ?? sharedHost ?? endpoints[0]?.host ?? client.host);
  if (runtime === "kubelet") return await printProvider({ region, registry, nodes }, options, session);
  const isRegionStated = runtime === "containerd" && hub === undefined;
  // Mirrors that are given as URLs are not the nodes' addresses.
  if (options.mirror?.every((address) => address instanceof URL) !== true) {
    const list = { client, region, isRegionStated, listed: nearest, all };
    for (const warning of await warningsOf(list, session)) warn(session, warning);
  }
  const upstreams = mirroredUpstreams(rules);
  const chain = certificates.chainAt(client.host);

  const readOnly = nearest.filter((node) => node.readOnly === true || hub !== undefined).map(({ url }) => url.origin);
  const mirrors = {
    registry,
    endpoints,
    clientRegion: isRegionStated ? region : undefined,
    readOnly,
    caPath: isDocker ? undefined : (options.registryCa ?? (await defaultRegistryCa(chain, session))),
    upstreams,
    hub: isDocker ? undefined : hub,
    hubPrefix: runtime === "podman" ? findHubPrefix(status, registry) : undefined,
  };
  const { path, lines } = MIRROR_FILES[runtime](mirrors);
  // JSON has no comments.
  const content = `${[...(isDocker ? [] : [`# ${path}`]), ...lines].join("\n")}\n`;
  const origins = endpointsFor(registry, mirrors).map(({ origin }) => origin);
  const value = { runtime, region, registry, endpoints: origins, path, content };
  await printResult(session, options.format, { value, text: content });
  if (isDocker) note(session, options.quiet, `merge this into ${path}, and reload dockerd`);
  for (const url of options.mirror ?? []) {
    if (!(url instanceof URL) || url.protocol !== "https:") continue;
    warnOfMissingName(chain, url, "unless a proxy serves that name, give --mirror the port of listen.mirror", session);
  }
  for (const step of nextSteps(runtime, mirrors, chain)) note(session, options.quiet, step);
  if (!isRegionStated) note(session, options.quiet, unstatedRegionNote(hub !== undefined));
  if (await hasAccounts(client, session.signal)) note(session, options.quiet, loginStep(runtime, endpoints));
}

async function printProvider(
  { region, registry, nodes }: { readonly region: string; readonly registry: string; readonly nodes: readonly URL[] },
  options: ClientOptions,
  session: Session,
): Promise<void> {
  const hosts = [...new Set([registry, ...nodes.map(({ host }) => host)])];
  const audience = options.audience ?? registry;
  const { path, content, steps } = credentialProvider(hosts, audience);
  const value = { runtime: "kubelet", region, registry, hosts, audience, path, content };
  await printResult(session, options.format, { value, text: content });
  for (const step of steps) note(session, options.quiet, step);
}

function* nextSteps(runtime: Runtime, mirrors: Mirrors, chain: Chain | undefined): Generator<string> {
  const { registry, endpoints, caPath, hub, upstreams = [] } = mirrors;
  if (runtime === "docker" && hasPrivateCa(chain)) yield* caSteps(runtime, endpoints, "the CA's certificate");
  if (caPath !== undefined) yield* caSteps(runtime, endpointsFor(registry, mirrors), caPath);
  // The command talks only to the edge, so it has not seen the hub's certificate.
  if (caPath === undefined && hub?.protocol === "https:") yield `if the hub has a private CA, ${ADD_REGISTRY_CA}`;
  if (runtime === "containerd" && upstreams.length > 0 && upstreams.every(({ host }) => host !== registry)) {
    const flags = upstreams.map(({ host }) => `--registry ${host}`).join(", ");
    yield `each upstream has a file of its own: ${flags}`;
  }
}

/** @throws {CliError} if podman might get the hub's own repositories under a public registry's names. */
function findHubPrefix({ upstreams, hubUpstreams }: UpstreamsJson, registry: string): string | undefined {
  if (!upstreams.some(isHub) || upstreamForHost(upstreams, registry) !== undefined) return undefined;
  if (hubUpstreams === undefined && isPublicRegistry(registry)) {
    const hint = "give the edge credentials in upstreamAuthFile";
    throw usageError(`this edge cannot list the upstreams of its hub, so the prefix of ${registry} is unknown`, hint);
  }
  return upstreamForHost(hubUpstreams ?? [], registry)?.prefix;
}

async function warningsOf(list: MirrorList, session: Session): Promise<readonly string[]> {
  const { client, region, isRegionStated, listed, all } = list;
  const warnings = [...sharedAddressWarnings(listed, all)];
  if (isRegionStated) return warnings;
  // A shared address routes to every node that advertises it, including nodes outside `--regions`.
  const reached = all.filter(({ url }) => listed.some((node) => node.url.origin === url.origin));
  const fallbacks = [...new Set(reached.map((node) => node.region))].filter((other) => other !== region).toSorted();
  return [...warnings, ...(await neverRuleWarnings(client, region, fallbacks, session.signal))];
}

function checkKubeletOptions({ audience, registry, registryCa }: ClientOptions): void {
  if (audience === "") throw usageError("--audience is empty", "give the audience of the OIDC rule");
  if (registryCa !== undefined) {
    throw usageError("kubelet takes no --registry-ca", "the runtime checks certificates: see config client containerd");
  }
  if (registry !== undefined && isPublicRegistry(registry)) {
    throw usageError(`the pods' tokens could be sent to ${registry}`, "name the host of this registry in --registry");
  }
}

function checkOptionsFor(runtime: Client, options: ClientOptions): void {
  const { audience, mirror, regions, registry, registryCa } = options;
  if (runtime === "kubelet") checkKubeletOptions(options);
  else if (audience !== undefined) throw usageError("only kubelet takes --audience", "leave it out");
  if (runtime !== "docker") {
    const hint = "the others use the registry's own address";
    if (mirror !== undefined) throw usageError("only docker takes --mirror", hint);
  } else if (mirror === undefined) {
    throw usageError("docker needs --mirror", "give the nodes listen.mirror or mirrorHosts, and name that port or URL");
  } else if (regions !== undefined && mirror.some((address) => address instanceof URL)) {
    throw usageError(
      "--regions does not apply to URLs in --mirror",
      "name only the URLs of those regions, or give a port",
    );
  } else if (registry !== undefined || registryCa !== undefined) {
    const hint = "Docker has mirrors for Docker Hub only, and reads CAs from /etc/docker/certs.d/HOST/ca.crt";
    throw usageError("docker takes neither --registry nor --registry-ca", hint);
  }
}

function parseRegistry(text: string): string {
  if ((parseHostPort(text) ?? parseHostPort(`${text}:443`)) !== undefined) return text;
  throw new InvalidArgumentError("Write HOST or HOST:PORT, as in an image name.");
}
