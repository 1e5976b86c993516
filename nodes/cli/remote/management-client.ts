/** Client of one node's management API. Checks answers against the schemas that the node publishes. */

import type { Static, TSchema } from "typebox";
import { Check } from "typebox/schema";
import {
  type ClusterJson,
  ClusterSchema,
  type LagJson,
  LagSchema,
  type MemberChangedJson,
  MemberChangedSchema,
  type MemberChangeRequestJson,
  type ReleasedJson,
  ReleasedSchema,
  type ReleaseRequestJson,
} from "../../../shared/api/cluster.ts";
import {
  type ReplicationJson,
  ReplicationSchema,
  type WaitOutcomeJson,
  WaitOutcomeSchema,
  type WaitRequestJson,
} from "../../../shared/api/replication.ts";
import { type HistoryJson, HistorySchema } from "../../../shared/api/repositories.ts";
import { type VerifyOutcomeJson, VerifyOutcomeSchema, type VerifyRequestJson } from "../../../shared/api/verify.ts";
import type { RepositoryName, Tag } from "../../../shared/oci/reference.ts";
import { jsonIn } from "../json-in.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import type { HttpClient } from "./client.ts";
import { displayUrl, type HttpRequest, type HttpResponse } from "./http/message.ts";
import { failureOf } from "./http/response-failure.ts";

const ANSWER_BYTES_MAX = 16 * 1024 * 1024;

export type ApiCall = {
  /** GET when it is left out. */
  readonly method?: HttpRequest["method"];
  /** Relative to `/api/v1/`. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly headers?: Readonly<Record<string, string>>;
  /** The request's body. */
  readonly json?: unknown;
  /** 1 turns off the retries after 429 and 503. */
  readonly attemptsMax?: number;
};

export class ManagementClient {
  readonly #base: URL;
  readonly #http: HttpClient;

  /** `base` is scheme, host and port. */
  constructor(base: URL, http: HttpClient) {
    this.#base = base;
    this.#http = http;
  }

  get host(): string {
    return this.#base.host;
  }

  /** Makes a call whose response is JSON that fits `schema`. @throws {CliError} */
  async request<Body extends TSchema>(call: ApiCall, schema: Body, signal: AbortSignal): Promise<Static<Body>> {
    const response = await this.stream(call, signal);
    const value = jsonIn(await response.bytes(ANSWER_BYTES_MAX));
    if (Check(schema, value)) return value;
    throw notUnderstood(response.url);
  }

  /** Makes a call and returns its 2xx response, whose body the caller reads or discards. @throws {CliError} */
  async stream({ path, query = {}, json, ...call }: ApiCall, signal: AbortSignal): Promise<HttpResponse> {
    const url = this.#url(path);
    for (const [name, value] of Object.entries(query)) if (value !== undefined) url.searchParams.set(name, value);
    const content: Partial<HttpRequest> =
      json === undefined
        ? {}
        : {
            headers: { "content-type": "application/json", ...call.headers },
            body: { kind: "bytes", bytes: Buffer.from(JSON.stringify(json)) },
          };
    const request: HttpRequest = { method: "GET", ...call, ...content, url, hasSecretBody: json !== undefined };
    const response = await this.#http.send(request, signal);
    if (response.status >= 300) throw await failureOf(request, response);
    return response;
  }

  async cluster(signal: AbortSignal): Promise<ClusterJson> {
    return await this.request({ path: "cluster" }, ClusterSchema, signal);
  }

  async lag(signal: AbortSignal): Promise<LagJson> {
    return await this.request({ path: "cluster/lag" }, LagSchema, signal);
  }

  /** `image` without a host. */
  async replication(image: string, signal: AbortSignal): Promise<ReplicationJson> {
    return await this.request({ path: "replication", query: { image } }, ReplicationSchema, signal);
  }

  async wait(asked: WaitRequestJson, signal: AbortSignal): Promise<WaitOutcomeJson> {
    return await this.request({ method: "POST", path: "wait", json: asked }, WaitOutcomeSchema, signal);
  }

  async changeMember(asked: MemberChangeRequestJson, signal: AbortSignal): Promise<MemberChangedJson> {
    const request: ApiCall = { method: "POST", path: "members", json: asked };
    // A node that answers that it can't leave has already tried for a minute.
    const once = asked.action === "leave" ? { attemptsMax: 1 } : {};
    return await this.request({ ...request, ...once }, MemberChangedSchema, signal);
  }

  async verify(asked: VerifyRequestJson, signal: AbortSignal): Promise<VerifyOutcomeJson> {
    return await this.request({ method: "POST", path: "verify", json: asked }, VerifyOutcomeSchema, signal);
  }

  async release(asked: ReleaseRequestJson, signal: AbortSignal): Promise<ReleasedJson> {
    return await this.request({ method: "POST", path: "release", json: asked }, ReleasedSchema, signal);
  }

  async history(repo: RepositoryName, tag: Tag, signal: AbortSignal): Promise<HistoryJson> {
    return await this.request({ path: `repositories/${repo}/tags/${tag}/history` }, HistorySchema, signal);
  }

  #url(rest: string): URL {
    return new URL(`/api/v1/${rest}`, this.#base);
  }
}

function notUnderstood(url: URL): CliError {
  return new CliError({
    exitCode: EXIT.failed,
    what: `${url.host} sent an answer that this version does not understand`,
    where: displayUrl(url),
    hint: "check that it is a Meridian node (curl HOST/ says so), and use the version of meridian that it runs",
  });
}
