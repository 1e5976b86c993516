import { SSO_API } from "../../../../shared/api/sso.ts";
import { isPersonName } from "../../../../shared/auth/person-name.ts";
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../../shared/encoding/try-parse-json.ts";
import type { HttpOptions } from "../../options.ts";
import { httpClientFor, resolveServer } from "../../remote/connect.ts";
import { ManagementClient } from "../../remote/management-client.ts";
import { CliError, exitCodeOf, isUserError } from "../../terminal/cli-error.ts";
import type { Session } from "../../terminal/session.ts";

/** Whether `login --sso` issued this password. Checks its claims, because it works with any user name. */
export function isRevocable(secret: string): boolean {
  const claims = tryParseJson(Buffer.from(/^mst_[\w-]+\.([\w-]+)\./.exec(secret)?.[1] ?? "", "base64url"));
  return isJsonObject(claims) && typeof claims["sub"] === "string" && isPersonName(claims["sub"]);
}

/** Returns whether the login was valid until now. @throws {CliError} if it may not have been revoked. */
export async function revokeLogin(
  secret: string,
  address: string,
  wire: HttpOptions,
  session: Session,
): Promise<boolean> {
  const base = await resolveServer(address, wire, session);
  const node = new ManagementClient(base, httpClientFor(wire, session, "none"));
  try {
    return (await node.request(SSO_API.logOut, { json: { secret }, attemptsMax: 2 }, session.signal)).revoked;
  } catch (cause) {
    if (!isUserError(cause) || session.signal.aborted) throw cause;
    throw new CliError({
      exitCode: exitCodeOf(cause),
      what: `the login was not revoked, and is still stored: ${cause.message}`,
      where: base.host,
      hint: `${cause.hint}. With --local, only this copy is erased`,
      cause,
    });
  }
}
