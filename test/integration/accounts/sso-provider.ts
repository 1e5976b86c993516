/** An OpenID provider on loopback at which people log in. Its pages are plain forms that load nothing. */
import { generateKeyPairSync, sign } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { type Configuration, errors, Provider } from "oidc-provider";
import type { SsoSection } from "../../../shared/auth/sso-section.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { invariant } from "../../../shared/invariant.ts";
import { isRecord } from "../../support/clients/registry-client.ts";

export const CLIENT_SECRET = "the client's secret";
const CLIENT_ID = "registry";
export const PUBLIC_CLIENT_ID = "public";

export class SsoProvider {
  /** Claims by subject. They are at userinfo only. */
  readonly people = new Map<string, object>();
  /** Paths, in order. */
  readonly requests: string[] = [];
  /** Added to each ID token, which is then signed again. */
  idClaims: object = {};
  isSignatureStale = false;
  isDown = false;
  /** By path, status and body in place of the provider's own. */
  readonly answers = new Map<string, readonly [number, object]>();
  /** Published, but refused to the client. */
  refusedScopes: readonly string[] = [];
  /** Answers the device flow as Google does. */
  hasGoogleSpelling = false;
  /** For a node's `auth.sso`. */
  readonly config = { issuer: "", clientId: CLIENT_ID, clientSecretFile: "" };
  /** How the client must send its secret. With neither, the provider takes both. */
  enforcedMethod: "client_secret_basic" | "client_secret_post" | undefined;
  readonly #stack = new AsyncDisposableStack();
  readonly #key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
  readonly #events = new EventEmitter();
  #handle: ReturnType<Provider["callback"]> | undefined;

  /** For the `sso` section. */
  get section(): SsoSection {
    return { issuer: this.config.issuer, clientId: CLIENT_ID, clientSecret: "sso-client" };
  }

  /** It is down until `register`, because the nodes need its address before it can know theirs. */
  static async start(): Promise<SsoProvider> {
    const self = new SsoProvider();
    const server = createServer((request, response) => {
      self.requests.push(request.url ?? "");
      if (self.isDown || self.#handle === undefined) response.destroy();
      else self.#handle(request, response).catch(() => response.destroy());
    });
    await once(self.#stack.use(server).listen(0, "127.0.0.1"), "listening");
    self.#stack.defer(() => server.closeAllConnections());
    const address = server.address();
    invariant(typeof address === "object" && address !== null, "a listening server has a port");
    const { path } = self.#stack.use(await mkdtempDisposable(join(tmpdir(), "meridian-sso-")));
    self.config.issuer = `http://127.0.0.1:${address.port}`;
    self.config.clientSecretFile = join(path, "secret");
    await writeFile(self.config.clientSecretFile, `${CLIENT_SECRET}\n`);
    return self;
  }

  register(...origins: readonly string[]): void {
    const provider = new Provider(this.config.issuer, this.#configuration(origins));
    provider.use(async (context, next) => {
      const answer = this.answers.get(context.path) ?? this.#methodRefusal(context.path, context.get("authorization"));
      if (answer !== undefined) {
        [context.status, context.body] = answer;
      } else if (!context.path.startsWith("/interaction/")) {
        await next();
        const body: unknown = context.body;
        if (isRecord(body)) context.body = this.#changed(body);
      } else if (context.method === "GET") {
        context.body = page(
          '<form method="post"><label>Subject <input name="subject"></label><button>Continue</button></form>',
        );
      } else {
        const accountId = new URLSearchParams(await text(context.req)).get("subject") ?? "";
        const { params } = await provider.interactionDetails(context.req, context.res);
        const grant = new provider.Grant({ accountId, clientId: String(params["client_id"]) });
        grant.addOIDCScope("openid profile email groups");
        const result = this.people.has(accountId)
          ? { login: { accountId }, consent: { grantId: await grant.save() } }
          : { error: "access_denied" };
        context.redirect(await provider.interactionResult(context.req, context.res, result));
      }
    });
    this.#handle = provider.callback();
  }

  /** Resolves with the page of the next device flow that starts. */
  async nextDeviceUrl(): Promise<string> {
    return String(await once(this.#events, "device"));
  }

  /** Submits each page as a new browser would. Returns the last address, and does not go there if it is not the provider's. */
  async logIn(start: string, subject: string): Promise<string> {
    const cookies = new Map<string, string>();
    let url = new URL(start);
    let body: URLSearchParams | null = null;
    while (url.origin === this.config.issuer) {
      const headers = { cookie: [...cookies.values()].join("; ") };
      const response: Response = await fetch(url, {
        method: body === null ? "GET" : "POST",
        body,
        headers,
        redirect: "manual",
      });
      for (const line of response.headers.getSetCookie()) cookies.set(line.replace(/=.*/, ""), line.replace(/;.*/, ""));
      const html = await response.text();
      const location = response.headers.get("location");
      if (location === null && !html.includes("<form")) break;
      body = location === null ? new URLSearchParams({ subject }) : null;
      for (const [, name = "", value = ""] of html.matchAll(/name="(\w+)" value="([^"]*)"/g)) body?.set(name, value);
      url = new URL(location ?? /action="([^"]+)"/.exec(html)?.[1] ?? "", url);
    }
    return url.href;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stack.disposeAsync();
  }

  #methodRefusal(path: string, authorization: string): readonly [number, object] | undefined {
    if (this.enforcedMethod === undefined || !["/token", "/device/auth"].includes(path)) return undefined;
    const method = authorization === "" ? "client_secret_post" : "client_secret_basic";
    return method === this.enforcedMethod ? undefined : [401, { error: "invalid_client" }];
  }

  #changed(body: Readonly<Record<string, unknown>>): object {
    if ("device_code" in body) {
      this.#events.emit("device", body["verification_uri_complete"]);
      if (!this.hasGoogleSpelling) return { ...body, interval: 0.3 };
      const { verification_uri: _, verification_uri_complete: url, ...rest } = body;
      return { ...rest, verification_url: url, interval: 0.3 };
    }
    if (typeof body["id_token"] !== "string") return body;
    const [header = "", payload = "", stale = ""] = body["id_token"].split(".");
    const claims = tryParseJson(Buffer.from(payload, "base64url"));
    invariant(isRecord(claims), "a token has claims");
    const signed = `${header}.${Buffer.from(JSON.stringify({ ...claims, ...this.idClaims })).toString("base64url")}`;
    const signature = this.isSignatureStale
      ? stale
      : sign("sha256", Buffer.from(signed), this.#key).toString("base64url");
    return { ...body, id_token: `${signed}.${signature}` };
  }

  #configuration(origins: readonly string[]): Configuration {
    const show = (html: string) => (context: { body: unknown }) => {
      context.body = page(html);
    };
    const lifetimes = ["AccessToken", "DeviceCode", "Grant", "IdToken", "Interaction", "Session"];
    const client = {
      grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
      redirect_uris: origins.map((origin) => `${origin}/sso/callback`),
    };
    return {
      jwks: { keys: [this.#key.export({ format: "jwk" })] },
      clients: [
        { ...client, client_id: CLIENT_ID, client_secret: CLIENT_SECRET },
        { ...client, client_id: PUBLIC_CLIENT_ID, token_endpoint_auth_method: "none" },
      ],
      extraParams: {
        scope: (_context, scope = "") => {
          const refused = this.refusedScopes.find((name) => scope.split(" ").includes(name));
          if (refused !== undefined) throw new errors.InvalidScope(`Invalid scopes: ${refused}`, refused);
        },
      },
      pkce: { required: () => true },
      claims: { email: ["email", "email_verified"], profile: ["preferred_username"], groups: ["groups"] },
      findAccount: (_context, sub) => ({ accountId: sub, claims: () => ({ ...this.people.get(sub), sub }) }),
      renderError: show("Refused"),
      ttl: Object.fromEntries(lifetimes.map((name) => [name, 600])),
      features: {
        devInteractions: { enabled: false },
        rpInitiatedLogout: { enabled: false },
        deviceFlow: {
          enabled: true,
          userCodeInputSource: show("Refused"),
          userCodeConfirmSource: (context, form) =>
            show(`${form}<button form="op.deviceConfirmForm">Confirm</button>`)(context),
          successSource: show("Confirmed"),
        },
      },
    };
  }
}

function page(html: string): string {
  return `<!doctype html><title>Provider</title>${html}`;
}
