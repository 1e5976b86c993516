import { ACCOUNTS_API, type SessionJson } from "../../../../shared/api/accounts.ts";
import { isJwt } from "../../../../shared/auth/jwt.ts";
import type { RegistryHttpClient } from "../../../platform/registry-client/client.ts";
import { isFromMeridian } from "../../../platform/registry-client/http/message.ts";
import { ManagementClient } from "../../remote/management-client.ts";
import { EXIT, exitCodeOf, isUserError } from "../../terminal/cli-error.ts";
import { warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";

/** Exchanges an OIDC token that a node has accepted. Returns `undefined` if the password is to be stored as it is. */
export async function exchangeToken(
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
