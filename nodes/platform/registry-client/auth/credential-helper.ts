/** Runs a `docker-credential-NAME` program. Source: the README of docker/docker-credential-helpers. */
import { execFile } from "node:child_process";
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../../shared/encoding/try-parse-json.ts";
import type { Environment } from "../../outbound/choose-proxy.ts";
import { setCloseOnExec } from "../../process/close-on-exec.ts";
import { codeOf } from "../../system/system-error.ts";
import { RemoteError } from "../remote-error.ts";
import type { Credentials } from "./credentials.ts";

/** Long enough for a person to unlock a keychain. */
const TIMEOUT_MS = 120_000;

export type HelperContext = { readonly environment: Environment; readonly signal: AbortSignal };

export class CredentialHelper {
  readonly program: string;
  readonly #context: HelperContext;

  constructor(name: string, context: HelperContext) {
    this.program = `docker-credential-${name}`;
    this.#context = context;
  }

  async get(server: string): Promise<Credentials | undefined> {
    const output = await this.#run("get", server);
    if (output === undefined) return undefined;
    const document = tryParseJson(Buffer.from(output));
    const { Username: username, Secret: secret } = isJsonObject(document) ? document : {};
    if (typeof username !== "string" || typeof secret !== "string") throw this.#failure("printed no credentials");
    return secret === "" ? undefined : { username, secret };
  }

  async store(server: string, { username, secret }: Credentials): Promise<void> {
    await this.#run("store", JSON.stringify({ ServerURL: server, Username: username, Secret: secret }));
  }

  async erase(server: string): Promise<void> {
    await this.#run("erase", server);
  }

  /** Returns the helper's stdout, or `undefined` if it has no credentials for the server. */
  async #run(action: string, input: string): Promise<string | undefined> {
    const { environment: env, signal } = this.#context;
    const { promise, resolve, reject } = Promise.withResolvers<string | undefined>();
    setCloseOnExec();
    const child = execFile(this.program, [action], { env, signal, timeout: TIMEOUT_MS }, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else if (stdout.includes("credentials not found")) resolve(undefined);
      else if (codeOf(error) === "ENOENT") reject(this.#failure("is not on PATH"));
      else reject(this.#failure(`failed: ${`${stderr}\n${stdout}`.trim().split("\n", 1).join("")}`));
    });
    // A program that exits without reading its input is reported by its exit code.
    child.stdin?.on("error", () => undefined).end(input);
    return await promise;
  }

  #failure(problem: string): RemoteError {
    return new RemoteError({
      kind: "failed",
      what: `${this.program} ${problem}`,
      where: undefined,
      hint: "repair it, or remove it from credsStore and credHelpers in Docker's config.json",
    });
  }
}
