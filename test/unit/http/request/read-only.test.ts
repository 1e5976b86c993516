import { expect, test } from "vitest";
import { SSO_ROUTES } from "../../../../nodes/http/api/accounts/sso.ts";
import { expectWriteAllowed } from "../../../../nodes/http/request/read-only.ts";

test("a read-only node lets people log in, and revoke their logins", () => {
  const restrictions = { isRescue: false, isReadOnly: true, hubUrl: undefined, hasAccounts: true };

  for (const route of SSO_ROUTES) expect(() => expectWriteAllowed(route, restrictions), route.path).not.toThrow();
});
