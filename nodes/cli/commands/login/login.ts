import { type Command, Option } from "commander";
import { ACCOUNTS_API, type SessionJson } from "../../../../shared/api/accounts.ts";
import { isJwt } from "../../../../shared/auth/jwt.ts";
import type { RegistryHttpClient } from "../../../platform/registry-client/client.ts";
import { isFromMeridian } from "../../../platform/registry-client/http/message.ts";
import { RegistryClient } from "../../../platform/registry-client/registry-client.ts";
import { examples, type HttpOptions, type OutputOptions, withHttpOptions, withOutputOptions } from "../../options.ts";
import { httpClientFor, resolveServer } from "../../remote/connect.ts";
import { ManagementClient } from "../../remote/management-client.ts";
import { defaultServer, parseServer, splitNamespace } from "../../remote/server-address.ts";
import { storeCredentials } from "../../remote/store-credentials.ts";
import { EXIT, exitCodeOf, isUserError, usageError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { readAcceptedPassword } from "../../terminal/password.ts";
import { askLine, isInteractive } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";
import { logInByCode } from "./code-login.ts";

type LoginOptions = OutputOptions &
  HttpOptions & {
    readonly username?: string;
    readonly passwordStdin?: true;
    readonly sso?: true;
    readonly also?: readonly string[];
  };

/** `account` is set for an OIDC token, whose rule chooses the account whatever `name` was typed. */
type Login = {
  readonly name: string;
  readonly account?: string | undefined;
  readonly password: string;
  readonly expires?: string | undefined;
};

export function define(program: Command, session: Session): void {
  withHttpOptions(withOutputOptions(program.command("login").argument("[host]")))
    .description(
      "Check a password with a registry, and store it where Docker does: in config.json (DOCKER_CONFIG) or its credential helper. An OIDC token is exchanged for a session that outlasts it.",
    )
    .option("-u, --username <name>", "user or robot")
    .option("--password-stdin", "read the password or token from standard input")
    .addOption(
      new Option("--sso", "log in by single sign-on, with a code that you confirm in a browser").conflicts([
        "username",
        "passwordStdin",
      ]),
    )
    .option("--also <hosts...>", "store the credentials for these addresses of the same cluster too")
    .addHelpText(
      "after",
      examples([
        ["meridian login registry.example.com", "asks for name and password"],
        ["meridian login registry.example.com --sso", "at your company's provider"],
        ["meridian login registry.example.com -u ci --password-stdin < token", "in a script"],
        ["meridian login registry.example.com/payments", "only for the repositories below payments"],
      ]),
    )
    .action(async (host: string | undefined, options: LoginOptions) => {
      const { server, suffix } = splitNamespace(host ?? (await defaultServer(session.environment)));
      const base = await resolveServer(server, options, session);
      const others = (options.also ?? []).map((other) => parseServer(other, options.plainHttp).host);
      const login: Login =
        options.sso === true
          ? await logInByCode(new ManagementClient(base, httpClientFor(options, session, "none")), base.origin, session)
          : await logInByPassword(base, options, session);
      const { name: username, account = username, password, expires } = login;

      const store = await storeCredentials(base.host + suffix, { username, secret: password }, session);
      for (const other of others) await storeCredentials(other + suffix, { username, secret: password }, session);
      note(session, options.quiet, `credentials stored in ${store}`);
      if (expires !== undefined) note(session, options.quiet, `this login expires ${safeText(expires)}`);
      const value = { host: base.host, username, account, store, expires };
      await printResult(session, options.format, {
        value,
        text: `logged in to ${base.host}${suffix} as ${safeText(account)}\n`,
      });
    });
}

async function logInByPassword(base: URL, options: LoginOptions, session: Session): Promise<Login> {
  const username = await readUsername(options, session);
  const ping = async (secret: string) =>
    await new RegistryClient(base, httpClientFor(options, session, { username, secret })).ping(session.signal);
  const credentials = { username, secret: await readAcceptedPassword(session, options.passwordStdin, ping) };

  const http = httpClientFor(options, session, credentials);
  const {
    name: account,
    password = credentials.secret,
    expires,
  } = (await exchangeToken(credentials.secret, base, http, session)) ?? {};
  return { name: username, account, password, expires };
}

async function readUsername({ username, passwordStdin }: LoginOptions, session: Session): Promise<string> {
  const canAsk = isInteractive(session) && passwordStdin !== true;
  const name = username ?? (canAsk ? (await askLine(session, "Username: ")).trim() : "");
  if (name !== "" && !name.includes(":")) return name;
  const what = name === "" ? "no user name was given" : "a user name cannot contain a colon";
  throw usageError(what, "give the name with -u NAME");
}

/** Exchanges an OIDC token that a node has accepted. Returns `undefined` if the password is to be stored as it is. */
async function exchangeToken(
  token: string,
  base: URL,
  http: RegistryHttpClient,
  session: Session,
): Promise<SessionJson | undefined> {
  if (!isJwt(token)) return undefined;
  try {
    // Other registries also use JWTs as passwords, and must not be sent one in a request body.
    const response = await http.send({ method: "GET", url: new URL("/v2/", base) }, session.signal);
    response.discard();
    if (!isFromMeridian(response)) return undefined;
    return await new ManagementClient(base, http).request(
      ACCOUNTS_API.startSession,
      { json: { token } },
      session.signal,
    );
  } catch (cause) {
    if (!isUserError(cause) || session.signal.aborted) throw cause;
    const why = exitCodeOf(cause) === EXIT.notFound ? `${base.host} offers no sessions` : cause.message;
    warn(session, `this login ends when its token expires: ${why}`);
    return undefined;
  }
}
