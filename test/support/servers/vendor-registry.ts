/** A registry in memory that behaves as its profile says, with a token service and a storage host. */
import { parseDigest } from "../../../shared/oci/digest.ts";
import { parseManifest, referrerDescriptorOf } from "../../../shared/oci/manifest.ts";
import { OCI_IMAGE_INDEX } from "../../../shared/oci/media-types.ts";
import { type Content, content, digestOf } from "../fixtures/oci-fixtures.ts";
import { type Received, type Scripted, startScriptedServer } from "./scripted-server.ts";
import { type Profile, refusal } from "./vendor-profiles.ts";

/** The only account, as Docker's config.json has it. */
export const VENDOR_AUTH = btoa("ci:secret");
const PAGE_ENTRIES = 10;

type Repository = {
  readonly blobs: Map<string, Buffer>;
  readonly manifests: Map<string, Content>;
  readonly tags: Map<string, string>;
};

/** Answers in place of the registry or its storage, or returns `undefined`. `serve` carries the request out. */
export type Fault = (request: Received, serve: () => Scripted) => Scripted | undefined;

export class VendorRegistry {
  readonly repositories = new Map<string, Repository>();
  readonly received: Received[] = [];
  host = "";
  /** GETs of manifests that a metered profile still answers. */
  allowance = 1000;
  /** Digests of manifests that get 412, as from Harbor's src/server/middleware/vulnerable/vulnerable.go. */
  readonly withheld = new Set<string>();
  fault: Fault | undefined;
  readonly #profile: Profile;
  readonly #servers = new AsyncDisposableStack();
  /** For each token, its rights as `NAME:ACTION`. */
  readonly #tokens = new Map<string, readonly string[]>();
  readonly #links = new Map<string, Buffer>();
  readonly #uploads = new Set<string>();
  #storageHost = "";

  private constructor(profile: Profile) {
    this.#profile = profile;
  }

  static async start(profile: Profile): Promise<VendorRegistry> {
    const registry = new VendorRegistry(profile);
    registry.host = await registry.#listen((request) => registry.#answer(request));
    registry.#storageHost = await registry.#listen((request) => registry.#storage(request));
    return registry;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#servers.disposeAsync();
  }

  store(name: string, reference: string, manifest: Content, blobs: readonly Content[] = []): void {
    const repository = this.#create(name);
    for (const { digest, bytes } of blobs) repository.blobs.set(digest, bytes);
    repository.manifests.set(manifest.digest, manifest);
    if (reference !== manifest.digest) repository.tags.set(reference, manifest.digest);
  }

  tagsOf(name: string): readonly string[] {
    return [...(this.repositories.get(name)?.tags.keys() ?? [])].toSorted();
  }

  async #listen(serve: (request: Received) => Scripted): Promise<string> {
    const server = await startScriptedServer((request) => {
      this.received.push(request);
      return this.fault?.(request, () => serve(request)) ?? serve(request);
    });
    return this.#servers.use(server).host;
  }

  #create(name: string): Repository {
    return this.repositories.getOrInsert(name, { blobs: new Map(), manifests: new Map(), tags: new Map() });
  }

  #answer(request: Received): Scripted {
    const { method, url } = request;
    const { tokenPath, elsewhere, hasCatalogue, deleteActions } = this.#profile;
    if (url.pathname === tokenPath) return this.#token(request);
    if (url.pathname === "/v2/") return this.#may(request, []) ? {} : this.#challenge(request);
    if (url.pathname === "/v2/_catalog") {
      if (!hasCatalogue) return this.#challenge(request, "registry:catalog:*");
      return this.#page(url, "repositories", this.#may(request, []) ? [...this.repositories.keys()].toSorted() : []);
    }
    const [, name, kind, rest = ""] = /^\/v2\/(.+)\/(manifests|blobs|tags|referrers)\/(.*)$/.exec(url.pathname) ?? [];
    if (name === undefined) return elsewhere;
    const isWrite = method === "POST" || method === "PUT";
    const usualActions = isWrite ? "pull,push" : "pull";
    const actions = method === "DELETE" ? deleteActions : usualActions;
    if (!this.#may(request, rightsOf(name, actions))) return this.#challenge(request, `repository:${name}:${actions}`);

    const repository = isWrite ? this.#create(name) : this.repositories.get(name);
    if (repository === undefined) return refusal(404, "NAME_UNKNOWN");
    if (kind === "tags") return this.#page(url, "tags", this.tagsOf(name));
    if (kind === "referrers") return this.#profile.noReferrers ?? referrersOf(repository, rest);
    if (kind === "blobs") {
      return isWrite ? this.#upload(request, repository) : this.#blob(request, repository.blobs.get(rest));
    }
    if (method === "DELETE") return this.#delete(repository, rest);
    return isWrite ? this.#putManifest(request, name, rest) : this.#manifest(request, repository, rest);
  }

  #token({ url, headers }: Received): Scripted {
    const isGuest = this.#profile.isPublic === true && headers.authorization === undefined;
    if (!isGuest && headers.authorization !== `Basic ${VENDOR_AUTH}`) return refusal(401, "UNAUTHORIZED");
    const { scopes, createsByToken, hidesUnknown, tokenAnswer } = this.#profile;
    const rights: string[] = [];
    for (const scope of url.searchParams.getAll("scope")) {
      if (scopes?.test(scope) === false) return refusal(400, "INVALID_REQUEST");
      const [, name = "", actions = ""] = scope.split(":");
      const isPush = actions.includes("push");
      if (isPush && createsByToken === true) this.#create(name);
      if (isPush || hidesUnknown !== true || this.repositories.has(name)) rights.push(...rightsOf(name, actions));
    }
    const token = `t${this.#tokens.size}`;
    this.#tokens.set(`Bearer ${token}`, rights);
    return { json: tokenAnswer(token) };
  }

  #may({ headers: { authorization = "" } }: Received, rights: readonly string[]): boolean {
    if (this.#profile.needsNoToken === true) return true;
    if (authorization === `Basic ${VENDOR_AUTH}`) return this.#profile.fallsBackToBasic === true;
    const granted = this.#tokens.get(authorization);
    return granted !== undefined && rights.every((right) => granted.includes(right));
  }

  #challenge({ url, headers }: Received, scope?: string): Scripted {
    const isBasic = this.#profile.fallsBackToBasic === true && headers.authorization !== undefined;
    const bearer = `Bearer realm="${url.origin}${this.#profile.tokenPath}",service="mock"${scope === undefined ? "" : `,scope="${scope}"`}`;
    return {
      ...refusal(401, "UNAUTHORIZED"),
      headers: { "www-authenticate": isBasic ? 'Basic realm="mock"' : bearer },
    };
  }

  #page({ pathname, searchParams }: URL, field: string, names: readonly string[]): Scripted {
    const { paging } = this.#profile;
    const key = paging === "cursor" && field === "repositories" ? "next_page" : "last";
    const rest = names.filter((name) => name > (searchParams.get(key) ?? ""));
    const page = rest.slice(0, PAGE_ENTRIES);
    const hasLink = rest.length > page.length && paging !== "no link";
    return {
      json: { [field]: page },
      headers: hasLink ? { link: `<${pathname}?${key}=${page.at(-1)}>; rel="next"` } : {},
    };
  }

  #blob(request: Received, bytes: Buffer | undefined): Scripted {
    if (bytes === undefined) return refusal(404, "BLOB_UNKNOWN");
    if (request.method === "HEAD" || this.#profile.redirectsToStorage !== true) {
      return rangeOf(bytes, request.headers.range);
    }
    const location = `http://${this.#storageHost}/storage/${digestOf(bytes)}?signature=${this.received.length}`;
    this.#links.set(location, bytes);
    return { status: 307, headers: { location } };
  }

  /** Like S3, it refuses a second kind of authorization. A link expires when it is used. */
  #storage({ url, headers }: Received): Scripted {
    if (headers.authorization !== undefined) return { status: 400 };
    const bytes = this.#links.get(url.href);
    this.#links.delete(url.href);
    return bytes === undefined ? { status: 403 } : rangeOf(bytes, headers.range);
  }

  #upload(request: Received, { blobs }: Repository): Scripted {
    const { method, url, bytes } = request;
    if (method === "PUT") {
      if (!this.#uploads.delete(url.pathname)) return refusal(404, "BLOB_UPLOAD_UNKNOWN");
      if (url.searchParams.get("digest") !== digestOf(bytes)) return refusal(400, "DIGEST_INVALID");
      blobs.set(digestOf(bytes), bytes);
      return { status: 201 };
    }
    const { mounts } = this.#profile;
    const { from = "", mount = "" } = Object.fromEntries(url.searchParams);
    if (mount !== "" && typeof mounts === "object") return mounts;
    const mounted = this.repositories.get(from)?.blobs.get(mount);
    if (mounts === true && mounted !== undefined && this.#may(request, rightsOf(from, "pull"))) {
      blobs.set(mount, mounted);
      return { status: 201 };
    }
    const location = `${url.pathname}${this.received.length}`;
    this.#uploads.add(location);
    return { status: 202, headers: { location } };
  }

  #manifest({ method }: Received, { manifests, tags }: Repository, reference: string): Scripted {
    const { isMetered, omitsDigestFromHead } = this.#profile;
    const limit = isMetered === true ? { "ratelimit-remaining": `${this.allowance};w=21600` } : {};
    if (isMetered === true && method === "GET") {
      if (this.allowance === 0) return { ...refusal(429, "TOOMANYREQUESTS", "no pulls are left"), headers: limit };
      this.allowance -= 1;
    }
    const found = manifests.get(tags.get(reference) ?? reference);
    if (found === undefined) return refusal(404, "MANIFEST_UNKNOWN");
    const { bytes, mediaType, digest } = found;
    if (this.withheld.has(digest)) return refusal(412, "PROJECTPOLICYVIOLATION");
    const named = method === "HEAD" && omitsDigestFromHead === true ? {} : { "docker-content-digest": digest };
    return { bytes, headers: { "content-type": mediaType, "content-length": bytes.length, ...named, ...limit } };
  }

  #putManifest({ bytes, headers }: Received, name: string, reference: string): Scripted {
    const { blobs, children, subject, mediaType } = parseManifest(bytes, headers["content-type"]);
    const held = this.#create(name);
    if ([...blobs, ...children].some(({ digest }) => !held.blobs.has(digest) && !held.manifests.has(digest))) {
      return refusal(400, "MANIFEST_BLOB_UNKNOWN");
    }
    this.store(name, reference, content(bytes, mediaType));
    const isConfirmed = subject !== undefined && this.#profile.confirmsSubject === true;
    return { status: 201, headers: isConfirmed ? { "oci-subject": subject.digest } : {} };
  }

  #delete({ manifests, tags }: Repository, reference: string): Scripted {
    const unknown = refusal(404, "MANIFEST_UNKNOWN");
    if (!reference.includes(":")) {
      return this.#profile.noTagDeletion ?? (tags.delete(reference) ? { status: 202 } : unknown);
    }
    const naming = [...tags.keys()].filter((tag) => tags.get(tag) === reference);
    if (naming.length > 0 && this.#profile.keepsTaggedManifests === true) return refusal(403, "DENIED");
    for (const tag of naming) tags.delete(tag);
    return manifests.delete(reference) ? { status: 202 } : unknown;
  }
}

export function rangeOf(whole: Buffer, range: string | undefined): Scripted {
  const [, first, last = whole.length - 1] = /^bytes=(\d+)-(\d+)?$/.exec(range ?? "") ?? [];
  if (first === undefined) return { bytes: whole, headers: { "content-length": whole.length } };
  const bytes = whole.subarray(Number(first), Number(last) + 1);
  return {
    status: 206,
    bytes,
    headers: { "content-length": bytes.length, "content-range": `bytes ${first}-${last}/${whole.length}` },
  };
}

function rightsOf(name: string, actions: string): readonly string[] {
  return actions.split(",").map((action) => `${name}:${action}`);
}

function referrersOf(repository: Repository, subject: string): Scripted {
  const manifests = [...repository.manifests.values()].flatMap(({ bytes, mediaType, digest }) => {
    const manifest = parseManifest(bytes, mediaType);
    return manifest.subject?.digest === subject
      ? [referrerDescriptorOf(manifest, parseDigest(digest), bytes.length)]
      : [];
  });
  return { json: { schemaVersion: 2, manifests }, headers: { "content-type": OCI_IMAGE_INDEX } };
}
