import type { WhoAmIJson } from "../../../shared/api/accounts.ts";
import { SSO_API } from "../../../shared/api/sso.ts";
import { apiErrorOf, call, TOKEN_KEY } from "../api/http.ts";
import { session } from "../api/session.svelte.ts";
import { overlays } from "../state/action.svelte.ts";

/** A login by single sign-on is revoked in all regions first. */
export async function logOut({ sso }: WhoAmIJson): Promise<void> {
  try {
    if (sso === true) await call(SSO_API.logOut, { json: { secret: localStorage.getItem(TOKEN_KEY) ?? "" } });
  } catch (cause) {
    const text = `The session could not be revoked, so its token stays valid until it expires: ${apiErrorOf(cause).message}`;
    if (!(await overlays.confirm({ title: "Log out of this browser only?", text, button: "Log out" }))) return;
  }
  session.logOut();
}
