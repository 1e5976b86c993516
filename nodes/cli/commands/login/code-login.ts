/**
 * `login --sso` races two flows: a code for the web console, and the identity provider's OAuth device flow, if it
 * starts. Neither can be chosen in advance: a provider may reject the device flow only on its last page,
 * and a client that was registered for that flow alone has no console login. Only the node talks to the provider.
 *
 * If the console rejects the user, polling continues, so that they can try another account.
 *
 * The device flow needs settings at some providers. Auth0, Entra ID and Okta need a native client, which for the first
 * two has no secret, and Entra's Conditional Access may still block it. Authentik needs a device code flow set for the
 * brand, and Dex the redirect URI `/device/callback`. Google needs a client for TVs, which cannot serve the console.
 * Keycloak must not require PKCE, which only the console's login uses.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { type DeviceFlowJson, FLOW_REFUSAL, type PasswordJson, SSO_API } from "../../../../shared/api/sso.ts";
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import type { ManagementClient } from "../../remote/management-client.ts";
import { CliError, EXIT, hasExitCode, isUserError, type UserError } from "../../terminal/cli-error.ts";
import { warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

/** Source: RFC 8628, section 3.5. */
const SLOW_DOWN_MS = 5_000;

type PollEndpoint = typeof SSO_API.pollTerminal | typeof SSO_API.pollDevice;

export async function logInByCode(node: ManagementClient, origin: string, session: Session): Promise<PasswordJson> {
  const webFlow = await node.request(SSO_API.startTerminal, { json: { origin }, attemptsMax: 2 }, session.signal);
  const done = new AbortController();
  const waiting = { ...session, signal: AbortSignal.any([session.signal, done.signal]) };
  try {
    const login = await raceLogins(node, webFlow, waiting);
    if (login.warning !== undefined) warn(session, safeText(login.warning));
    return login;
  } finally {
    done.abort();
  }
}

async function raceLogins(node: ManagementClient, started: DeviceFlowJson, session: Session): Promise<PasswordJson> {
  session.err.write(`open ${safeText(started.url)} in a browser, and enter the code ${safeText(started.userCode)}\n`);
  const webFlow = awaitLogin(node, SSO_API.pollTerminal, started, session);
  return await Promise.race([webFlow, tryDeviceLogin(node, session).then(async (login) => login ?? (await webFlow))]);
}

/** Returns `undefined` if the provider does not let this client use its device flow. The node logs the reason. */
async function tryDeviceLogin(node: ManagementClient, session: Session): Promise<PasswordJson | undefined> {
  const started = await node
    .request(SSO_API.startDevice, { attemptsMax: 1 }, session.signal)
    .catch((cause: unknown) => {
      if (!isUserError(cause)) throw cause;
      if (hasExitCode(cause, EXIT.unreachable) && !session.signal.aborted) {
        warn(session, `the device flow did not start: ${cause.message}`);
      }
    });
  if (started === undefined) return undefined;
  session.err.write(
    `or open ${safeText(started.url)} in a browser, and confirm the code ${safeText(started.userCode)}\n`,
  );
  try {
    return await awaitLogin(node, SSO_API.pollDevice, started, session);
  } catch (cause) {
    // If the user was rejected, the console login would fail too.
    if (session.signal.aborted || !isUserError(cause) || !isFlowError(cause)) throw cause;
    warn(session, `the second code no longer works, so use the first: ${cause.message}`);
    return undefined;
  }
}

/** Whether the error affects only this login flow: the node marked it so, or the code expired. */
function isFlowError(error: UserError): boolean {
  const kind = "detail" in error && isJsonObject(error.detail) ? error.detail["kind"] : undefined;
  return kind === FLOW_REFUSAL || hasExitCode(error, EXIT.timedOut);
}

async function awaitLogin(
  node: ManagementClient,
  poll: PollEndpoint,
  { flow, intervalMs, expiresInMs }: DeviceFlowJson,
  session: Session,
): Promise<PasswordJson> {
  const { signal } = session;
  const deadlineMs = Date.now() + expiresInMs;
  let pauseMs = intervalMs;
  // Stop one interval early: the node's deadline is slightly earlier, so it would reject a last-moment poll.
  while (Date.now() + pauseMs + intervalMs < deadlineMs) {
    await sleep(pauseMs, undefined, { signal });
    try {
      const { login, slowDown } = await node.request(poll, { json: { flow }, attemptsMax: 1 }, signal);
      if (login !== undefined) return login;
      if (slowDown === true) pauseMs += SLOW_DOWN_MS;
    } catch (cause) {
      // Keep polling: the code stays valid while a node is busy or restarting.
      if (signal.aborted || !hasExitCode(cause, EXIT.failed, EXIT.timedOut, EXIT.unreachable)) throw cause;
      warn(session, `${cause.message}; still waiting`);
      pauseMs += intervalMs;
    }
  }
  throw new CliError({
    exitCode: EXIT.timedOut,
    what: "the code was not confirmed in time",
    where: node.host,
    hint: "run the command again for a new code",
  });
}
