/** Reads the `oidc` and `sso` sections for the account directory. Each is parsed once for each change. */
import { type RulesInForce, rulesInForce } from "../../../shared/auth/oidc-in-force.ts";
import type { AppliedSection } from "../../../shared/auth/sections.ts";
import { type SsoInForce, ssoInForce } from "../../../shared/auth/sso-section.ts";

export class ParsedSections {
  #oidc: { readonly key: string; readonly value: RulesInForce } | undefined;
  #sso: { readonly key: string | undefined; readonly value: SsoInForce } | undefined;

  oidc(section: AppliedSection, localNames: readonly string[]): RulesInForce {
    const key = JSON.stringify([section.revision, localNames]);
    if (this.#oidc?.key !== key) this.#oidc = { key, value: rulesInForce(section, new Set(localNames)) };
    return this.#oidc.value;
  }

  sso(section: AppliedSection | undefined): SsoInForce {
    const key = section?.revision;
    if (this.#sso === undefined || this.#sso.key !== key) this.#sso = { key, value: ssoInForce(section) };
    return this.#sso.value;
  }
}
