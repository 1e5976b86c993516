/** Client for the management API of an upstream Meridian, used to follow it. Pull permission is enough. */

import { createParser } from "eventsource-parser";
import { parseEdgeReceipt } from "../../../shared/api/edge-records.ts";
import { EDGE_REPORT_BYTES_MAX, EDGES_API, type EdgeReceipt, type EdgeReport } from "../../../shared/api/edges.ts";
import { API_PREFIX, pathOf } from "../../../shared/api/endpoint.ts";
import { DELTA_FORMAT } from "../../../shared/cluster/delta-job.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import type { HubUpstream } from "../../../shared/crdt/hub-upstreams.ts";
import { isListedVersion, type ListedVersion } from "../../../shared/crdt/listed-version.ts";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { PAGE_ENTRIES_MAX } from "../../../shared/limits.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { isRepositoryName, isTag, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import type {
  DeltaPair,
  DeltaRead,
  DeltaStatus,
  ListedManifest,
  UpstreamChange,
  UpstreamDigests,
  UpstreamEvent,
  UpstreamMove,
} from "../../ports/upstreams.ts";
import type { HttpSender } from "../registry-client/client.ts";
import { isFromMeridian } from "../registry-client/http/message.ts";
import { readLists } from "../registry-client/http/read-lists.ts";
import { failureOf } from "../registry-client/http/response-failure.ts";
import { stripProject } from "./list-pages.ts";

/** Response fields that older releases do not send. */
const OPTIONAL_LISTS = new Set(["manifests"]);
const PAGES_MAX = 200;
const EVENT_LENGTH_MAX = 1024 * 1024;
const EVENT_VALUES_MAX = 10_000;
/** Includes scans, because one may unblock an image that the upstream's pull gate has refused so far. */
const EVENT_TYPES = "image.pushed,image.deleted,tag.moved,scan.finished";

export class MeridianApi {
  readonly #base: URL;
  readonly #sender: HttpSender;

  constructor(base: URL, sender: HttpSender) {
    this.#base = base;
    this.#sender = sender;
  }

  async digests(repo: RepositoryName, signal: AbortSignal): Promise<UpstreamDigests | undefined> {
    const tags: UpstreamDigests["tags"][number][] = [];
    const referrers: { readonly subject: Digest; readonly digest: Digest }[] = [];
    const manifests: ListedManifest[] = [];
    const body = await this.#read(`/repositories/${repo}/digests?versions=true`, signal, {
      manifests: ({ digest, version, untagged }) => {
        if (isDigestText(digest) && isListedVersion(version)) {
          manifests.push({ digest, version, untagged: untagged === true });
        }
      },
      tags: (entry) => tags.push(...parseTagEntry(entry)),
      referrers: ({ subject, digest }) => {
        if (isDigestText(subject) && isDigestText(digest)) referrers.push({ subject, digest });
      },
    });
    if (body === undefined) return await this.#pagedTags(repo, signal);
    return { tags, referrers, manifests: isJsonArray(body["manifests"]) ? manifests : undefined };
  }

  async tombstone(repo: RepositoryName, name: Tag | Digest, signal: AbortSignal): Promise<ListedVersion | undefined> {
    const version = (await this.#read(`/repositories/${repo}/tombstone?reference=${name}`, signal, {}))?.["version"];
    return isListedVersion(version) ? version : undefined;
  }

  async history(repo: RepositoryName, tag: Tag, signal: AbortSignal): Promise<readonly UpstreamMove[]> {
    const moves: UpstreamMove[] = [];
    await this.#read(`/repositories/${repo}/tags/${tag}/history`, signal, {
      moves: (move) => moves.push(parseMove(move)),
    });
    return moves;
  }

  async upstreams(signal: AbortSignal): Promise<readonly HubUpstream[] | undefined> {
    const upstreams: HubUpstream[] = [];
    const body = await this.#read("/upstreams", signal, {
      upstreams: ({ prefix, url }) => {
        // An edge lists its own hub, with an empty prefix.
        if (typeof prefix !== "string" || !isRepositoryName(prefix)) return;
        if (typeof url === "string") upstreams.push({ prefix, url });
      },
    });
    return body && upstreams;
  }

  async *changes(project: string, agoMs: number, signal: AbortSignal): AsyncGenerator<UpstreamEvent> {
    const url = new URL(`${API_PREFIX}/events?types=${EVENT_TYPES}&since=${Math.ceil(agoMs / 1000)}s`, this.#base);
    const request = { method: "GET", url, scopes: ["registry:catalog:*"] } as const;
    const response = await this.#sender.send(request, signal);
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
      for (const text of texts.splice(0)) yield parseChange(tryParseJson(Buffer.from(text), EVENT_VALUES_MAX), project);
    }
  }

  async report(report: EdgeReport, signal: AbortSignal): Promise<EdgeReceipt | undefined> {
    const request = {
      method: "POST",
      url: new URL(pathOf(EDGES_API.report), this.#base),
      headers: { "content-type": "application/json" },
      body: { kind: "bytes", bytes: Buffer.from(JSON.stringify(report)) },
    } as const;
    const response = await this.#sender.send(request, signal);
    if (response.status === 404 || response.status === 405) {
      response.discard();
      return undefined;
    }
    if (response.status !== 200) throw await failureOf(request, response);
    const receipt = parseEdgeReceipt(new TextDecoder().decode(await response.bytes(EDGE_REPORT_BYTES_MAX)));
    if (receipt !== undefined) return receipt;
    throw new UpstreamError("invalid", "its answer to the report cannot be read");
  }

  async deltaStatus(repo: RepositoryName, { layer, base }: DeltaPair, signal: AbortSignal): Promise<DeltaStatus> {
    const path = `/repositories/${repo}/delta?layer=${layer}&base=${base}&format=${DELTA_FORMAT}`;
    const { state, digest, size } = (await this.#read(path, signal, {})) ?? {};
    if (state === "pending" || state === "unsuitable") return { state };
    const isSize = typeof size === "number" && Number.isSafeInteger(size) && size > 0;
    return state === "ready" && isDigestText(digest) && isSize ? { state, digest, size } : { state: "unavailable" };
  }

  async *readDelta(repo: RepositoryName, read: DeltaRead, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const query = `layer=${read.layer}&base=${read.base}&digest=${read.digest}&offset=${read.offset}`;
    const url = new URL(`${API_PREFIX}/repositories/${repo}/delta-content?${query}`, this.#base);
    const request = { method: "GET", url } as const;
    const response = await this.#sender.send(request, signal);
    if (response.status !== 200) throw await failureOf(request, response);
    yield* response.body;
  }

  /** The fallback for release 0.2.0, which has no `digests` endpoint. */
  async #pagedTags(repo: RepositoryName, signal: AbortSignal): Promise<UpstreamDigests | undefined> {
    const tags: UpstreamDigests["tags"][number][] = [];
    for (let cursor = "", pages = 0; pages < PAGES_MAX && tags.length <= PAGES_MAX * PAGE_ENTRIES_MAX; pages += 1) {
      const page = await this.#read(`/repositories/${repo}/tags?n=${PAGE_ENTRIES_MAX}${cursor}`, signal, {
        tags: (entry) => tags.push(...parseTagEntry(entry)),
      });
      if (page === undefined) return undefined;
      if (typeof page["next"] !== "string") return { tags, referrers: undefined };
      cursor = `&last=${encodeURIComponent(page["next"])}`;
    }
    throw new UpstreamError("invalid", `the list has more than ${PAGES_MAX} pages`);
  }

  /**
   * Streams the response's array entries to the readers in `lists`, and returns its other fields; `undefined` on 404,
   * or if a proxy forwards only /v2. Requests no scope, so that one token serves all repositories.
   */
  async #read(
    path: string,
    signal: AbortSignal,
    lists: Readonly<Record<string, (entry: JsonObject) => unknown>>,
  ): Promise<JsonObject | undefined> {
    const request = { method: "GET", url: new URL(`${API_PREFIX}${path}`, this.#base) } as const;
    const response = await this.#sender.send(request, signal);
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
    const absent = Object.keys(lists).find((field) => !isJsonArray(json[field]) && !OPTIONAL_LISTS.has(field));
    if (absent !== undefined) throw new UpstreamError("invalid", `its answer lists no ${absent}`);
    return json;
  }
}

function parseTagEntry({ tag, digest, version }: JsonObject): UpstreamDigests["tags"] {
  if (typeof tag !== "string" || !isTag(tag) || !isDigestText(digest)) return [];
  return [isListedVersion(version) ? { tag, digest, version } : { tag, digest }];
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
  if (repo === undefined || !isDigestText(digest)) return repo && { remote: repo };
  return event["type"] === "image.deleted" ? { remote: repo, removed: digest } : { remote: repo };
}
