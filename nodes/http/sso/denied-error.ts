import { RegistryError } from "../../../shared/oci/errors.ts";

/** A 403, because clients would retry a 401 with credentials. It has no `cause`, which could contain tokens. */
export function ssoDeniedError(why: string, detail: object = {}): RegistryError {
  const hint = "log in again; if that fails too, show this to the registry's administrator";
  return new RegistryError("DENIED", { hint, ...detail }, { message: `single sign-on failed: ${why}` });
}
