import type { Right } from "../../../shared/auth/caller.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";

type Reason = "invalid_token" | "insufficient_scope";

/** Answered with a challenge. */
export class UnauthorizedError extends RegistryError {
  readonly reason: Reason | undefined;
  /** What to ask for, besides what the route needs. */
  readonly right: Right | undefined;

  constructor(message: string, reason?: Reason, right?: Right) {
    super("UNAUTHORIZED", undefined, { message });
    this.reason = reason;
    this.right = right;
  }
}
