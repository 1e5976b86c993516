import type { Permission } from "../../../shared/auth/caller.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";

type Reason = "invalid_token" | "insufficient_scope";

/** Becomes a 401 with a `WWW-Authenticate` challenge. */
export class UnauthorizedError extends RegistryError {
  readonly reason: Reason | undefined;
  /** A permission to add to the challenge's scope, besides what the route needs. */
  readonly right: Permission | undefined;

  constructor(message: string, reason?: Reason, right?: Permission) {
    super("UNAUTHORIZED", undefined, { message });
    this.reason = reason;
    this.right = right;
  }
}

export function invalidToken(): UnauthorizedError {
  return new UnauthorizedError("the token is invalid, expired or revoked", "invalid_token");
}
