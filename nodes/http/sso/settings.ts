import type { HttpFetch } from "../../ports/http-fetch.ts";

/** The `auth.sso` configuration section, with defaults applied and the client secret loaded. */
export type SsoSettings = {
  readonly issuer: string;
  readonly clientId: string;
  readonly clientSecret: string | undefined;
  readonly groupsClaim: string;
  readonly require?: Readonly<Record<string, string | boolean | readonly (string | boolean)[]>>;
  readonly scopes: readonly string[] | undefined;
  readonly sessionMs: number;
  readonly consoleOrigins: readonly string[];
  readonly httpFetch: HttpFetch;
};
