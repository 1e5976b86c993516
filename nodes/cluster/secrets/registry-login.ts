import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import type { RegistryLogin } from "../../ports/upstream-source.ts";
import type { Secrets } from "./secrets.ts";

export type SecretValues = Pick<Secrets, "read">;

/**
 * Returns the login that a rule of `upstreams` or `exports` names. Without its secret the rule calls nobody, because
 * other credentials, or none, could get other images.
 * @throws {UpstreamError} `denied`
 */
export function loginOf(
  secrets: SecretValues,
  { credentialsSecret: secret }: { readonly credentialsSecret: string | undefined },
): { readonly login?: RegistryLogin } {
  if (secret === undefined) return {};
  const value = secrets.read(secret);
  if (value === undefined) throw new UpstreamError("denied", `the secret ${secret} is missing`);
  const colon = value.indexOf(":");
  if (colon < 0) throw new UpstreamError("denied", `the secret ${secret} does not have the form USER:PASSWORD`);
  return { login: { secret, username: value.slice(0, colon), password: value.slice(colon + 1) } };
}
