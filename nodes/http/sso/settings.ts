import type { SsoRules } from "../../../shared/auth/person-admission.ts";
import type { HttpFetch } from "../../ports/http-fetch.ts";

/** The settings in force, with defaults applied and the client secret loaded. */
export type SsoSettings = SsoRules & {
  /** What error messages call the settings: the access file's section, or a node's superseded key. */
  readonly key: "sso" | "auth.sso";
  readonly clientSecret: string | undefined;
  readonly scopes: readonly string[] | undefined;
  readonly consoleOrigins: readonly string[];
  readonly httpFetch: HttpFetch;
};
