/** A login for jobs, which may have neither a shell for `meridian login` nor a place to store its result. */
import { readFile } from "node:fs/promises";
import { decodeSecret, NOT_TEXT } from "../../platform/files/secret-file.ts";
import type { Credentials } from "../../platform/registry-client/auth/credentials.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { withFileFailure } from "../terminal/file-failure.ts";
import { getEnv, type Session } from "../terminal/session.ts";
import { parseServer } from "./server-address.ts";

/** Applies only to `MERIDIAN_SERVER`, because a command such as `copy` also contacts other registries. */
export async function environmentCredentials(
  host: string,
  environment: Session["environment"],
): Promise<Credentials | undefined> {
  const file = getEnv(environment, "MERIDIAN_PASSWORD_FILE");
  if (file === undefined) return undefined;
  const [server, username] = [getEnv(environment, "MERIDIAN_SERVER"), getEnv(environment, "MERIDIAN_USERNAME")];
  if (server === undefined || username === undefined) {
    const what = "MERIDIAN_PASSWORD_FILE needs MERIDIAN_USERNAME and MERIDIAN_SERVER";
    throw new CliError({ exitCode: EXIT.usage, what, hint: "set all three, or use meridian login" });
  }
  if (parseServer(server, undefined).host !== host) return undefined;

  const secret = decodeSecret(await withFileFailure(file, readFile(file)));
  if (secret !== undefined) return { username, secret };
  throw new CliError({ exitCode: EXIT.usage, what: `the password ${NOT_TEXT}`, where: file, hint: "save it as UTF-8" });
}
