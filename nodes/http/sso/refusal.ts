import { RegistryError } from "../../../shared/oci/errors.ts";

/** Not 401, which clients would answer with credentials. It has no `cause`, because that may hold tokens. */
export function refusal(why: string, detail: object = {}): RegistryError {
  const hint = "log in again; if that fails too, show this to the registry's administrator";
  return new RegistryError("DENIED", { hint, ...detail }, { message: `single sign-on failed: ${why}` });
}
