/** Decides whether the caller could still log in, as the same account, under another `oidc` or `sso` section. */
import type { SetOidcJson } from "../../../../shared/api/access-sections.ts";
import { rulesByKey } from "../../../../shared/auth/oidc-in-force.ts";
import { admitsAgain } from "../../../../shared/auth/oidc-precedence.ts";
import { admissionBy } from "../../../../shared/auth/person-admission.ts";
import type { SsoSection } from "../../../../shared/auth/sso-section.ts";
import { RegistryError } from "../../../../shared/oci/errors.ts";
import type { Credential } from "../../../cluster/accounts/account-directory.ts";
import type { Call, HandlerDeps } from "../../request/call.ts";

/** The OIDC token decides if the caller has sent it. Otherwise, as for a session, the rules alone must show it. */
export async function keepsOidcLogin(
  { caller }: Pick<Call, "caller">,
  { operations, authenticator }: Pick<HandlerDeps, "operations" | "authenticator">,
  { rules, token }: SetOidcJson,
): Promise<boolean> {
  const { credentials } = operations.accounts.directory.current;
  const before = credentials.flatMap(({ id, oidc }) => (oidc === undefined ? [] : { id, oidc }));
  const at = before.findIndex(({ id, oidc }) => id === caller.login?.credentialId && oidc.name === caller.name);
  if (at < 0) return true;
  const after = rules.flatMap(rulesByKey);
  const inForce = before.map(({ oidc }) => oidc);
  if (token === undefined) return admitsAgain(inForce, at, after);

  const candidates = after.map((oidc): Credential => ({ id: "", kind: "oidc", name: oidc.name, oidc }));
  try {
    const result = await authenticator.verifyOidc(token, candidates);
    return !("reason" in result) && result.name === caller.name;
  } catch (cause) {
    // Without the issuer's keys, nothing shows that the token would be accepted.
    if (cause instanceof RegistryError) return false;
    throw cause;
  }
}

/** Goes by the claims that the caller's login has recorded. */
export function keepsSsoLogin(
  { caller }: Pick<Call, "caller">,
  { operations }: Pick<HandlerDeps, "operations">,
  settings: SsoSection | undefined,
): boolean {
  const { directory } = operations.accounts;
  const person = directory.current.people.get(caller.name);
  const at = person?.logins.findIndex(({ id }) => id === caller.login?.credentialId) ?? -1;
  if (person === undefined || at < 0) return true;
  if (settings === undefined) return false;
  const admit = admissionBy({ kind: "on", versions: [settings] }, [...directory.providersByNode().values()]);
  return admit(person).logins[at]?.isEnded !== true;
}
