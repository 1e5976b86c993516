/**
 * Finds out how the provider wants the client's secret. Discovery lists the methods of all clients, but a provider such
 * as Authelia or Ory Hydra holds each client to the one that it was registered with.
 *
 * Trying one method after another is not enough, because some providers invalidate an authorization code at a failed
 * attempt. So until a method has worked, the node first tries them with a made-up code: a provider that accepts the
 * client goes on to refuse the code. Sources: RFC 6749, sections 2.3.1 and 5.2.
 */

import { randomUUID } from "node:crypto";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";

type Fields = Readonly<Record<string, string>>;
type Method = { readonly headers?: Fields; readonly form?: Fields };
type Answer = { readonly status: number; readonly body: Uint8Array };
type Post<Reply> = (form: URLSearchParams, headers: Fields) => Promise<Reply>;

export class ClientAuthentication {
  /** The most likely one first. */
  #methods: readonly [Method, ...Method[]];
  #hasWorked = false;

  /** `supported` is the provider's `token_endpoint_auth_methods_supported`. */
  constructor(clientId: string, secret: string, supported: readonly string[] = []) {
    const post = { form: { client_id: clientId, client_secret: secret } };
    // The standard form-encodes both parts for Basic authentication, but not every provider decodes them.
    const pairs = new Set([`${formEncoded(clientId)}:${formEncoded(secret)}`, `${clientId}:${secret}`]);
    const [basic = post, ...unencoded] = [...pairs].map((pair) => ({
      headers: { authorization: `Basic ${Buffer.from(pair).toBase64()}` },
    }));
    this.#methods = supported.includes("client_secret_post")
      ? [post, basic, ...unencoded]
      : [basic, ...unencoded, post];
  }

  /** Posts `form` with the client's credentials. If the provider refuses every method, returns its first answer. */
  async send<Reply extends Answer>(form: URLSearchParams, post: Post<Reply>): Promise<Reply> {
    if (!this.#hasWorked && form.has("code")) {
      const probe = new URLSearchParams(form);
      probe.set("code", randomUUID());
      await this.#tryMethods(probe, post);
    }
    const answer = await this.#tryMethods(form, post);
    // The device flow proves nothing, because a provider may start it for a client that has not authenticated.
    if (form.has("code") && answer.status === 200) this.#hasWorked = true;
    return answer;
  }

  async #tryMethods<Reply extends Answer>(form: URLSearchParams, post: Post<Reply>): Promise<Reply> {
    const postWith = async (method: Method): Promise<Reply> =>
      await post(new URLSearchParams({ ...Object.fromEntries(form), ...method.form }), method.headers ?? {});
    const [first, ...others] = this.#methods;
    const firstAnswer = await postWith(first);
    if (!this.#refusesClient(firstAnswer)) return firstAnswer;
    for (const [index, method] of others.entries()) {
      const answer = await postWith(method);
      if (this.#refusesClient(answer)) continue;
      this.#methods = [method, ...others.slice(index + 1), first, ...others.slice(0, index)];
      return answer;
    }
    return firstAnswer;
  }

  /** A provider that looks for the credentials in one place only may call the request invalid instead of the client. */
  #refusesClient({ status, body }: Answer): boolean {
    const json = tryParseJson(body);
    const error = isJsonObject(json) ? json["error"] : undefined;
    if (status === 401 || error === "invalid_client") return true;
    return !this.#hasWorked && (error === "invalid_request" || error === "unauthorized_client");
  }
}

export function formEncoded(text: string): string {
  return new URLSearchParams({ "": text }).toString().slice(1);
}
