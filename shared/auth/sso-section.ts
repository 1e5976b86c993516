/** The `sso` section of an access file: how people log in by single sign-on. */
import { type Static, Type } from "typebox";
import type { ClusterDocument } from "../crdt/document.ts";
import { parseDuration } from "../units.ts";
import { checkValue } from "../yaml/check-value.ts";
import { checkedString, closedObject } from "../yaml/fields.ts";
import { secretNameField } from "./secret-name.ts";
import type { AppliedSection, StoredSection } from "./sections.ts";
import { isSecureUrl } from "./secure-url.ts";
import { SSO_DEFAULTS } from "./sso-defaults.ts";

const SESSION_MS = { min: 60_000, max: 30 * 86_400_000 } as const;

function isSessionDuration(text: string): boolean {
  const sessionMs = parseDuration(text) ?? 0;
  return sessionMs >= SESSION_MS.min && sessionMs <= SESSION_MS.max;
}

function isConsoleUrl(text: string): boolean {
  const url = URL.parse(text);
  return url !== null && isSecureUrl(text) && url.href === `${url.origin}/`;
}

function isRequiredValue(value: unknown): boolean {
  const choices = [value].flat();
  return (
    choices.length > 0 && choices.every((one) => typeof one === "boolean" || (typeof one === "string" && one !== ""))
  );
}

const REQUIRED_VALUE = Type.Refine(
  Type.Unsafe<string | boolean | readonly (string | boolean)[]>({ type: ["string", "boolean", "array"] }),
  isRequiredValue,
  () => "must be a string, true, false or a list of those, and not empty; put numbers in quotes",
);

export const SSO_SECTION = closedObject({
  issuer: checkedString(isSecureUrl, "an https URL", {
    description: "The OpenID Connect provider at which people log in.",
  }),
  clientId: Type.String({ minLength: 1, description: "The client that is registered there." }),
  clientSecret: Type.Optional(
    secretNameField("The name of the secret that holds the client's. A public client has none."),
  ),
  groupsClaim: Type.Optional(
    Type.String({
      minLength: 1,
      default: SSO_DEFAULTS.groupsClaim,
      description: "The claim that lists a person's groups.",
    }),
  ),
  require: Type.Optional(
    Type.Record(Type.String(), REQUIRED_VALUE, {
      minProperties: 1,
      description:
        "Claims that a person must all have to log in. Of a list, one value is enough; `*` stands for any text, and `groups` for `groupsClaim`. Without it, everybody whom the provider knows can log in, but sees only what `anonymous` may until they have a grant.",
    }),
  ),
  scopes: Type.Optional(
    Type.Array(Type.String({ minLength: 1 }), {
      description:
        "Scopes to ask for besides `openid`. By default those of `profile`, `email` and `groups` that the provider allows.",
    }),
  ),
  session: Type.Optional(
    checkedString(isSessionDuration, "a duration from 1m to 30d", {
      default: SSO_DEFAULTS.session,
      description: "How long a login lasts, and so how long a person who is removed at the provider keeps access.",
    }),
  ),
  consoleUrls: Type.Optional(
    Type.Array(checkedString(isConsoleUrl, "an https URL without a path", {}), {
      minItems: 1,
      description:
        "Addresses at which people open the console. By default `advertise.shared` and `advertise.registry`.",
    }),
  ),
});
export type SsoSection = Static<typeof SSO_SECTION>;

export type SsoInForce =
  /** No section was ever applied, so each node goes by its own `auth.sso`. */
  | { readonly kind: "nodes" }
  /** The section, or one of its concurrent versions, is emptied or cannot be read. */
  | { readonly kind: "off" }
  /** A person must be admitted by every version. The first is the latest, and there is at least one. */
  | { readonly kind: "on"; readonly versions: readonly SsoSection[] };

export function ssoInForce(section: AppliedSection | undefined): SsoInForce {
  if (section === undefined) return { kind: "nodes" };
  const versions = section.versions.map(({ content }) => ssoSectionIn(content));
  return versions.every((version) => version !== undefined) ? { kind: "on", versions } : { kind: "off" };
}

export function ssoSectionIn(content: unknown): SsoSection | undefined {
  const checked = checkValue(SSO_SECTION, content);
  return checked.kind === "valid" ? checked.value : undefined;
}

export function ssoSecretUses(
  document: ClusterDocument<StoredSection> | undefined,
): readonly { secret: string; by: string }[] {
  const names = (document?.versions ?? []).flatMap(({ value }) => ssoSectionIn(value?.content)?.clientSecret ?? []);
  return [...new Set(names)].map((secret) => ({ secret, by: "single sign-on" }));
}
