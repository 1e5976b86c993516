/**
 * Mocks of the registries that people cache, as a client that pulls meets them. Each comment names the public source of
 * what the mock does, beyond that of its profile. The rest is assumed.
 */
import { setTimeout } from "node:timers/promises";
import { type Content, digestOf } from "../fixtures/oci-fixtures.ts";
import { type Received, type Scripted, startScriptedServer } from "../servers/scripted-server.ts";
import { PROFILES, type Profile, refusal } from "../servers/vendor-profiles.ts";
import { type Fault, VendorRegistry } from "../servers/vendor-registry.ts";

export type PublicRegistry = {
  readonly vendor: string;
  /** For host names. */
  readonly label: string;
  readonly profile: Profile;
  /** Returns the deviations that a profile cannot express, with a state of their own. */
  readonly quirks?: () => Fault;
  /** The path of the upstream's `url`. */
  readonly project?: string;
  /** A front redirects every request for content to this path of another host. */
  readonly backendPath?: string;
};

export type RunningRegistry = AsyncDisposable & {
  readonly url: string;
  readonly store: (name: string, reference: string, manifest: Content, blobs?: readonly Content[]) => void;
  /** The digest of each manifest and blob that it has sent whole. */
  readonly sent: readonly string[];
};

const PLAIN = {
  tokenPath: "/token",
  tokenAnswer: (token) => ({ token }),
  isPublic: true,
  hasCatalogue: false,
  paging: "last",
  mounts: false,
  deleteActions: "delete",
  redirectsToStorage: true,
  elsewhere: { status: 404 },
} as const satisfies Profile;

export const PUBLIC_REGISTRIES: readonly PublicRegistry[] = [
  /** Docker, "Docker Hub pull usage and limits": tokens for strangers, and an allowance that only a GET uses up. */
  { vendor: "Docker Hub", label: "hub", profile: { ...PROFILES["Docker Hub"], isPublic: true } },
  /**
   * 429 with a wait of microseconds in its text: aquasecurity/trivy-db#442 (manifests), dagger/dagger#8644 (blobs). Here
   * each gets one. The token, and a 307 to storage that refuses HEAD: containerd/stargz-snapshotter#167.
   */
  {
    vendor: "GHCR",
    label: "ghcr",
    profile: PLAIN,
    quirks: () => {
      const limited = new Set<string>();
      return ({ method, url: { pathname }, headers }) => {
        if (method === "HEAD" && pathname.startsWith("/storage/")) return { status: 403 };
        if (headers.authorization === undefined || limited.has(method + pathname)) return undefined;
        limited.add(method + pathname);
        return refusal(429, "TOOMANYREQUESTS", "retry-after: 35.852µs, allowed: 44000/minute");
      };
    },
  },
  /**
   * 401 for the HEAD of a blob, 307 for its GET: aws/containers-roadmap#2671, distribution/distribution#4383. The scope
   * `aws`: helm/helm#12491. No digest with the GET of a manifest, but with its HEAD: aws/containers-roadmap#1931,
   * estesp/manifest-tool#124.
   */
  {
    vendor: "ECR Public",
    label: "ecr",
    profile: { ...PLAIN, tokenPath: "/token/" },
    quirks: () => (request, serve) => {
      const answer = isHeadOfBlob(request) ? refusal(401, "DENIED") : serve();
      const challenge = `Bearer realm="${request.url.origin}/token/",service="public.ecr.aws",scope="aws"`;
      if (answer.status === 401) return { ...answer, headers: { "www-authenticate": challenge } };
      const { "docker-content-digest": _omitted, ...headers } = answer.headers ?? {};
      return request.method === "GET" ? { ...answer, headers } : answer;
    },
  },
  /** quay/quay, endpoints/v2/blob.py: it answers the HEAD of a blob itself, and its GET with a 302. */
  {
    vendor: "Quay",
    label: "quay",
    profile: { ...PROFILES.Quay, isPublic: true },
    quirks: () => (_, serve) => {
      const answer = serve();
      return answer.status === 307 ? { ...answer, status: 302 } : answer;
    },
  },
  /**
   * kubernetes/registry.k8s.io, cmd/archeio/docs/request-handling.md: manifests and blobs are redirected to other hosts.
   * The backend's path, and /v2/ without a challenge: kubernetes/registry.k8s.io#273.
   */
  {
    vendor: "registry.k8s.io",
    label: "k8s",
    profile: { ...PLAIN, needsNoToken: true },
    backendPath: "k8s-artifacts-prod/images",
  },
  /** 404 for the HEAD of a blob that the project has not cached yet: goharbor/harbor#22609. This one demands a login. */
  {
    vendor: "a proxy project of Harbor",
    label: "harbor",
    profile: PROFILES.Harbor,
    project: "hub",
    quirks: () => {
      const cached = new Set<string>();
      return (request, serve) => {
        const answer = serve();
        if (answer.bytes === undefined) return answer;
        if (request.method === "GET") cached.add(request.url.pathname);
        return isHeadOfBlob(request) && !cached.has(request.url.pathname) ? refusal(404, "BLOB_UNKNOWN") : answer;
      };
    },
  },
];

/** Every answer takes `roundTripMs`, also those of the token service and the storage. */
export async function startPublicRegistry(
  { profile, quirks, project, backendPath }: PublicRegistry,
  roundTripMs: number,
): Promise<RunningRegistry> {
  const servers = new AsyncDisposableStack();
  const registry = servers.use(await VendorRegistry.start(profile));
  const delayed = (answer: Scripted): Scripted => ({ ...answer, after: setTimeout(roundTripMs) });
  const quirk = quirks?.();
  const sent: string[] = [];
  registry.fault = (request, serve) => {
    const answer = quirk?.(request, serve) ?? serve();
    if (request.method === "GET" && answer.bytes !== undefined) sent.push(digestOf(answer.bytes));
    return delayed(answer);
  };
  const redirect = ({ url }: Received): Scripted => {
    const location = `http://${registry.host}${url.pathname.replace("/v2/", `/v2/${backendPath}/`)}`;
    return delayed(url.pathname === "/v2/" ? {} : { status: 307, headers: { location } });
  };
  const { host } = backendPath === undefined ? registry : servers.use(await startScriptedServer(redirect));
  const path = project ?? backendPath;
  return {
    url: project === undefined ? `http://${host}` : `http://${host}/${project}`,
    store: (name, ...image) => registry.store(path === undefined ? name : `${path}/${name}`, ...image),
    sent,
    [Symbol.asyncDispose]: async () => await servers.disposeAsync(),
  };
}

function isHeadOfBlob({ method, url }: Received): boolean {
  return method === "HEAD" && url.pathname.includes("/blobs/");
}
