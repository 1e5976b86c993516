/** Client for the management API of an upstream Meridian, used to follow it. Pull permission is enough. */

import { createParser } from "eventsource-parser";
import type { Block } from "../../../shared/api/blocks.ts";
import { parseEdgeReceipt } from "../../../shared/api/edge-records.ts";
import { EDGE_REPORT_BYTES_MAX, EDGES_API, type EdgeReceipt, type EdgeReport } from "../../../shared/api/edges.ts";
import { API_PREFIX, pathOf } from "../../../shared/api/endpoint.ts";
import { DELTA_FORMAT } from "../../../shared/cluster/delta-job.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import type { HubUpstream } from "../../../shared/crdt/hub-upstreams.ts";
import { isListedVersion } from "../../../shared/crdt/listed-version.ts";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { safeText } from "../../../shared/format.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { isRepositoryName, isTag, type Tag } from "../../../shared/oci/reference.ts";
import type {
  BlocksQuery,
  DeltaPair,
  DeltaRead,
  DeltaStatus,
  ListedManifest,
  MeridianApi,
  TombstoneAnswer,
  TombstoneQuery,
  UpstreamBlockSummary,
  UpstreamChange,
  UpstreamDigests,
  UpstreamEvent,
  UpstreamMove,
} from "../../ports/meridian-api.ts";
import type { UpstreamRoot, UpstreamSource } from "../../ports/upstream-source.ts";
import { type HttpRequest, type HttpResponse, isFromMeridian } from "../registry-client/http/message.ts";
import { readLists } from "../registry-client/http/read-lists.ts";
import { failureOf } from "../registry-client/http/response-failure.ts";
import { upstreamFailure, withUpstreamErrors } from "./failure.ts";
import { stripProject } from "./list-pages.ts";
import type { UpstreamSession } from "./session.ts";

const EVENT_LENGTH_MAX = 1024 * 1024;
const BLOCK_LENGTH_MAX = 1_000;
/** An upstream may leave these out of any answer. */
const OPTIONAL_LISTS = new Set(["bans"]);
const EVENT_VALUES_MAX = 10_000;
/** Proxies commonly refuse a request line above 8 kB. */
const KNOWN_VERSION_LENGTH_MAX = 6_000;
/** Includes scans, because one may unblock an image that the upstream's pull gate has refused so far. */
const EVENT_TYPES = "image.pushed,image.deleted,tag.moved,scan.finished";

type Location = UpstreamSource | UpstreamRoot;
type Exchange = { readonly request: HttpRequest; readonly response: HttpResponse };
type ListReaders = Readonly<Record<string, (entry: JsonObject) => unknown>>;
type Sessions = (url: string) => Pick<UpstreamSession, "base" | "senderFor">;

export class HttpMeridianApi implements MeridianApi {
  readonly #sessionAt: Sessions;

  constructor(sessionAt: Sessions) {
    this.#sessionAt = sessionAt;
  }

  async digests(source: UpstreamSource, signal: AbortSignal): Promise<UpstreamDigests | undefined> {
    const tags: UpstreamDigests["tags"][number][] = [];
    const referrers: NonNullable<UpstreamDigests["referrers"]>[number][] = [];
    const manifests: ListedManifest[] = [];
    const bans: { readonly hash: string }[] = [];
    const body = await this.#read(source, `/repositories/${source.remote}/digests?versions=true`, signal, {
      bans: ({ hash }) => typeof hash === "string" && bans.push({ hash }),
      manifests: ({ digest, version, untagged, blocked, undecided }) => {
        if (isDigestText(digest) && isListedVersion(version)) {
          const verdict = isJsonObject(blocked)
            ? { blocked: parseBlock(blocked) }
            : undecided === true && { undecided };
          manifests.push({ digest, version, untagged: untagged === true, ...verdict });
        }
      },
      tags: (entry) => tags.push(...parseTagEntry(entry)),
      referrers: ({ subject, digest, artifactType }) => {
        const type = typeof artifactType === "string" && { artifactType };
        if (isDigestText(subject) && isDigestText(digest)) referrers.push({ subject, digest, ...type });
      },
    });
    const { blocksHash, bansHash } = body ?? {};
    const gate = {
      ...(typeof blocksHash === "string" && { blocksHash }),
      ...(typeof bansHash === "string" && { bans, bansHash }),
    };
    return body && { tags, referrers, manifests, ...gate };
  }

  async blocks(
    root: UpstreamRoot,
    { match, last }: BlocksQuery,
    signal: AbortSignal,
  ): Promise<UpstreamBlockSummary | undefined> {
    const query = new URLSearchParams({ match: root.project === "" ? match : `${root.project}/**` });
    if (last !== undefined) query.set("known", last.hash);
    const repositories = new Map<string, string>();
    const readEntry = ({ name, blocksHash }: JsonObject): void => {
      const remote = typeof name === "string" ? stripProject(root.project, name) : undefined;
      if (remote !== undefined && typeof blocksHash === "string") repositories.set(remote, blocksHash);
    };
    const path = `${API_PREFIX}/blocks?${query.toString()}`;
    const sending = this.#send(root, path, { method: "GET", scopes: ["registry:catalog:*"] }, signal);
    const reading = sending.then(async (exchange) => await readJson(exchange, { repositories: readEntry }, "optional"));
    const { periodMs, hash, bansHash } = (await withUpstreamErrors(root, reading)) ?? {};
    if (typeof periodMs !== "number" || typeof hash !== "string") return undefined;
    const bans = typeof bansHash === "string" && { bansHash };
    return { periodMs, hash, ...bans, repositories: hash === last?.hash ? last.repositories : repositories };
  }

  async tombstone(
    source: UpstreamSource,
    { name, known }: TombstoneQuery,
    signal: AbortSignal,
  ): Promise<TombstoneAnswer> {
    const isSent = known !== undefined && known.length <= KNOWN_VERSION_LENGTH_MAX;
    const query = `reference=${name}${isSent ? `&known=${encodeURI(known)}` : ""}`;
    const body = await this.#read(source, `/repositories/${source.remote}/tombstone?${query}`, signal, {});
    const version = body?.["version"];
    if (isListedVersion(version)) return version;
    return body?.["lost"] === true ? "lost" : undefined;
  }

  async history(source: UpstreamSource, tag: Tag, signal: AbortSignal): Promise<readonly UpstreamMove[]> {
    const moves: UpstreamMove[] = [];
    await this.#read(source, `/repositories/${source.remote}/tags/${tag}/history`, signal, {
      moves: (move) => moves.push(parseMove(move)),
    });
    return moves;
  }

  async upstreamsOf(root: UpstreamRoot, signal: AbortSignal): Promise<readonly HubUpstream[] | undefined> {
    const upstreams: HubUpstream[] = [];
    const body = await this.#read(root, "/upstreams", signal, {
      upstreams: ({ prefix, url }) => {
        // An edge lists its own hub, with an empty prefix.
        if (typeof prefix !== "string" || !isRepositoryName(prefix)) return;
        if (typeof url === "string") upstreams.push({ prefix, url });
      },
    });
    return body && upstreams;
  }

  async *changes(root: UpstreamRoot, agoMs: number, signal: AbortSignal): AsyncGenerator<UpstreamEvent> {
    try {
      yield* this.#events(root, agoMs, signal);
    } catch (cause) {
      throw upstreamFailure(cause, new URL(root.url).host);
    }
  }

  async *#events(root: UpstreamRoot, agoMs: number, signal: AbortSignal): AsyncGenerator<UpstreamEvent> {
    const path = `${API_PREFIX}/events?types=${EVENT_TYPES}&since=${Math.ceil(agoMs / 1000)}s`;
    const { request, response } = await this.#send(
      root,
      path,
      { method: "GET", scopes: ["registry:catalog:*"] },
      signal,
    );
    if (response.status !== 200) throw await failureOf(request, response);
    const node = response.header("meridian-node");
    if (node !== undefined) yield { node };
    const texts: string[] = [];
    const parser = createParser({
      maxBufferSize: EVENT_LENGTH_MAX,
      onEvent: ({ data }) => void texts.push(data),
      onError: () => {
        throw new UpstreamError("invalid", "its response is not an event stream");
      },
    });
    const decoder = new TextDecoder();
    for await (const chunk of response.body) {
      parser.feed(decoder.decode(chunk, { stream: true }));
      for (const text of texts.splice(0)) {
        yield parseChange(tryParseJson(Buffer.from(text), EVENT_VALUES_MAX), root.project);
      }
    }
  }

  async report(root: UpstreamRoot, report: EdgeReport, signal: AbortSignal): Promise<EdgeReceipt | undefined> {
    return await withUpstreamErrors(root, this.#postReport(root, report, signal));
  }

  async #postReport(root: UpstreamRoot, report: EdgeReport, signal: AbortSignal): Promise<EdgeReceipt | undefined> {
    const post = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: { kind: "bytes", bytes: Buffer.from(JSON.stringify(report)) },
    } as const;
    const { request, response } = await this.#send(root, pathOf(EDGES_API.report), post, signal);
    if (response.status === 404 || response.status === 405) {
      response.discard();
      return undefined;
    }
    if (response.status !== 200) throw await failureOf(request, response);
    const receipt = parseEdgeReceipt(new TextDecoder().decode(await response.bytes(EDGE_REPORT_BYTES_MAX)));
    if (receipt !== undefined) return receipt;
    throw new UpstreamError("invalid", "its answer to the report cannot be read");
  }

  async deltaStatus(source: UpstreamSource, { layer, base }: DeltaPair, signal: AbortSignal): Promise<DeltaStatus> {
    const path = `/repositories/${source.remote}/delta?layer=${layer}&base=${base}&format=${DELTA_FORMAT}`;
    const { state, digest, size } = (await this.#read(source, path, signal, {})) ?? {};
    if (state === "pending" || state === "unsuitable") return { state };
    const isSize = typeof size === "number" && Number.isSafeInteger(size) && size > 0;
    return state === "ready" && isDigestText(digest) && isSize ? { state, digest, size } : { state: "unavailable" };
  }

  async *readDelta(source: UpstreamSource, read: DeltaRead, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const query = `layer=${read.layer}&base=${read.base}&digest=${read.digest}&offset=${read.offset}`;
    const path = `${API_PREFIX}/repositories/${source.remote}/delta-content?${query}`;
    try {
      const { request, response } = await this.#send(source, path, { method: "GET" }, signal);
      if (response.status !== 200) throw await failureOf(request, response);
      yield* response.body;
    } catch (cause) {
      throw upstreamFailure(cause, new URL(source.url).host);
    }
  }

  /** Requests no scope, so that one token serves all repositories. */
  async #read(at: Location, path: string, signal: AbortSignal, lists: ListReaders): Promise<JsonObject | undefined> {
    const sending = this.#send(at, `${API_PREFIX}${path}`, { method: "GET" }, signal);
    return await withUpstreamErrors(
      at,
      sending.then(async (exchange) => await readJson(exchange, lists)),
    );
  }

  /** The repository or the project chooses the credentials. */
  async #send(at: Location, path: string, fields: Omit<HttpRequest, "url">, signal: AbortSignal): Promise<Exchange> {
    const session = this.#sessionAt(at.url);
    const request = { ...fields, url: new URL(path, session.base) };
    return {
      request,
      response: await session.senderFor("remote" in at ? at.remote : at.project, at.login).send(request, signal),
    };
  }
}

/**
 * Streams the response's array entries to the readers in `lists`, and returns its other fields; `undefined` on 404, or if
 * a proxy forwards only /v2.
 */
async function readJson(
  { request, response }: Exchange,
  lists: ListReaders,
  presence: "required" | "optional" = "required",
): Promise<JsonObject | undefined> {
  if (response.status === 404 || (response.status < 429 && !isFromMeridian(response))) {
    response.discard();
    return undefined;
  }
  if (response.status !== 200) throw await failureOf(request, response);
  const readers = Object.entries(lists).map(
    ([field, read]) => [field, (entry: unknown) => isJsonObject(entry) && read(entry)] as const,
  );
  const json = await readLists(response, new Map(readers));
  if (json === undefined) throw new UpstreamError("invalid", "its response is not a JSON object");
  const absent = Object.keys(lists).find((field) => !OPTIONAL_LISTS.has(field) && !isJsonArray(json[field]));
  if (absent !== undefined && presence === "required") {
    throw new UpstreamError("invalid", `its answer lists no ${absent}`);
  }
  return json;
}

function parseTagEntry({ tag, digest, version }: JsonObject): UpstreamDigests["tags"] {
  if (typeof tag !== "string" || !isTag(tag) || !isDigestText(digest)) return [];
  return [isListedVersion(version) ? { tag, digest, version } : { tag, digest }];
}

/** The fields go to clients. A block stays one even if they cannot be read. */
function parseBlock({ reason, why, graceEndsAt }: JsonObject): Block {
  const graceEndsMs = typeof graceEndsAt === "string" ? Date.parse(graceEndsAt) : Number.NaN;
  return {
    ...(!Number.isNaN(graceEndsMs) && { graceEndsAt: new Date(graceEndsMs).toISOString() }),
    reason: typeof reason === "string" && /^[a-z-]{1,32}$/.test(reason) ? reason : "upstream",
    why: typeof why === "string" ? safeText(why).slice(0, BLOCK_LENGTH_MAX) : "it has given no reason",
  };
}

function parseMove({ to, at, outcome }: JsonObject): UpstreamMove {
  const atMs = typeof at === "string" ? Date.parse(at) : Number.NaN;
  if (Number.isNaN(atMs) || (to !== undefined && typeof to !== "string")) {
    throw new UpstreamError("invalid", "the history of the tag cannot be read");
  }
  return { to, atMs, isCurrent: outcome === "current" };
}

function isDigestText(value: unknown): value is Digest {
  return typeof value === "string" && isDigest(value);
}

function parseChange(event: unknown, project: string): UpstreamChange | undefined {
  if (!isJsonObject(event) || !isJsonObject(event["data"])) return undefined;
  const { repository, digest } = event["data"];
  const repo = typeof repository === "string" ? stripProject(project, repository) : undefined;
  if (repo === undefined) return undefined;
  if (!isDigestText(digest)) return { remote: repo };
  return event["type"] === "image.deleted" ? { remote: repo, removed: digest } : { remote: repo };
}
