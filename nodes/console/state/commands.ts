/**
 * The commands that pages offer to copy. `test/e2e/console-commands.test.ts` runs each with its real client. Each
 * command suits the content, such as `helm` for a chart. Where a `never` rule refuses the image, it names a node in a
 * region that serves it.
 */
import type { WhoAmIJson } from "../../../shared/api/accounts.ts";
import type { ListedImageJson, PullKind } from "../../../shared/api/images.ts";

type Registry = Pick<URL, "protocol" | "host">;
export type PulledImage = Pick<ListedImageJson, "kind" | "tag" | "digest" | "platforms" | "pullRefusal"> & {
  readonly name: string;
};

/** The clients that can pull each kind of content, the usual one first. */
const CLIENTS = {
  image: ["docker", "podman", "containerd", "skopeo", "oras", "meridian"],
  chart: ["helm", "oras", "meridian"],
  files: ["oras", "meridian"],
  other: ["oras", "meridian"],
} as const satisfies Record<PullKind, readonly string[]>;
export type Client = (typeof CLIENTS)[PullKind][number];

/** Docker has no such flag: it allows HTTP on loopback, and elsewhere by its daemon's `insecure-registries`. */
const PLAIN_HTTP: Readonly<Record<Client, string>> = {
  docker: "",
  podman: "--tls-verify=false",
  containerd: "--plain-http",
  skopeo: "--src-tls-verify=false",
  oras: "--plain-http",
  helm: "--plain-http",
  meridian: "--plain-http",
};

const LOOPBACK = /^(?:localhost|127\.0\.0\.1|\[::1\])(?::|$)/;
const USUAL_PLATFORM = "linux/amd64";
/** Helm stores the `+` of a version as `_`, and cannot ask for a tag that is no version. */
const CHART_VERSION = /^v?\d+\.\d+\.\d+(?:-[\dA-Za-z.-]+)?(?:_[\dA-Za-z.-]+)?$/;

export function clientsFor({ kind = "image" }: Pick<PulledImage, "kind">): readonly [Client, ...Client[]] {
  return CLIENTS[kind];
}

/** Returns the command for the tag, or else for the digest; `undefined` if no known address serves the image. */
export function pullCommand(client: Client, image: PulledImage, me?: WhoAmIJson): string | undefined {
  const { kind, name, tag, digest, platforms, pullRefusal } = image;
  const registry = pullRefusal === undefined ? location : URL.parse(pullRefusal.servedAt ?? "");
  if (registry === null) return undefined;
  const repository = `${hostOf(registry)}/${name}`;
  const source = tag === undefined ? `${repository}@${digest}` : `${repository}:${tag}`;
  const http = plainHttpFlag(client, registry);
  // A runtime asks for its own platform, which most likely is the usual one. A pusher chooses these texts.
  const [first] = platforms.includes(USUAL_PLATFORM) ? [] : platforms.filter((one) => /^\w[\w./-]*$/.test(one));
  const platform = first === undefined ? "" : `--platform ${first}`;
  // `ctr` does not read the credentials of `docker login`.
  const user = me?.accounts === true && me.name !== "anonymous" ? `--user ${me.name}` : "";
  const chart = CHART_VERSION.test(tag ?? "")
    ? `${repository} --version ${tag?.replace("_", "+")}`
    : `${repository}@${digest}`;
  const words = {
    docker: ["docker pull", platform, source],
    podman: ["podman pull", http, platform, source],
    containerd: [ctrPull(registry), http, user, platform, source],
    skopeo: ["skopeo copy --all", http, `docker://${source} oci:image`],
    helm: ["helm pull", http, `oci://${chart}`],
    // `oras pull` skips every layer that has no file name.
    oras:
      kind === "files"
        ? ["oras pull", http, source]
        : ["oras copy", http.replace("--", "--from-"), "--to-oci-layout", source, "image"],
    meridian: ["meridian pull", http, source, "oci-archive:image.tar"],
  };
  return commandOf(words[client]);
}

export function loginCommand(client: "docker" | "meridian", registry: Registry, name: string): string {
  return commandOf([client, "login", plainHttpFlag(client, registry), hostOf(registry), "-u", name]);
}

/** Returns the commands that push a small image as `name`, and need no other registry. */
export function firstPushCommands(client: "docker" | "meridian", name: string, me: WhoAmIJson): readonly string[] {
  const image = `${hostOf(location)}/${name}:v1`;
  const http = plainHttpFlag(client, location);
  const steps = {
    docker: [`tar -c -T /dev/null | docker import - ${image}`, `docker push ${image}`],
    meridian: [
      commandOf(["meridian push", http, "sample:hello", image]),
      commandOf(["meridian wait", http, image, "--regions all"]),
    ],
  };
  return me.accounts ? [loginCommand(client, location, me.name), ...steps[client]] : steps[client];
}

/** Clients read a host without a dot or a port as a part of the repository's name. */
function hostOf({ protocol, host }: Registry): string {
  return /[.:]/.test(host) ? host : `${host}:${protocol === "https:" ? 443 : 80}`;
}

/** containerd 1.6 speaks HTTP to loopback, as in a lab, unless a file says otherwise. */
function ctrPull({ protocol, host }: Registry): string {
  if (protocol !== "https:" || !LOOPBACK.test(host)) return "ctr images pull";
  const hosts = `mkdir -p hosts/${host} && echo '[host."https://${host}"]' > hosts/${host}/hosts.toml`;
  return `${hosts} && ctr images pull --hosts-dir hosts`;
}

function plainHttpFlag(client: Client, { protocol, host }: Registry): string {
  const isDefault = client === "meridian" && LOOPBACK.test(host);
  return protocol === "https:" || isDefault ? "" : PLAIN_HTTP[client];
}

function commandOf(words: readonly string[]): string {
  return words.filter((word) => word !== "").join(" ");
}
