import { type Static, Type } from "typebox";
import { ACCESS_FILE_NAME_RULE, isAccessFileName } from "../auth/access-file.ts";
import { OIDC_SECTION } from "../auth/oidc-section.ts";
import { SSO_SECTION } from "../auth/sso-section.ts";
import { checkedString } from "../yaml/fields.ts";
import { AccessOutcomeSchema } from "./access-outcome.ts";
import { defineEndpoints } from "./endpoint.ts";
import { flag, listOf, optionalText, strictObject, text } from "./fields.ts";

const ORIGIN = {
  revision: text("Changes with each apply. Empty until the first, while the nodes' own keys are in force."),
  file: optionalText("The access file that applied the section."),
};
const NODES = listOf(Type.String(), "The members that have it in their configuration.");

const OidcStateSchema = Type.Object({
  ...ORIGIN,
  versions: listOf(
    OIDC_SECTION,
    "The rules, in their order. After concurrent applies there are several lists, all of which must admit a token. Empty until the first apply.",
  ),
  ofNodes: listOf(
    Type.Object({ rule: OIDC_SECTION.items, nodes: NODES }),
    "The rules of the nodes' `auth.oidc`, once for each key. Empty after the first apply.",
  ),
});
export type OidcStateJson = Static<typeof OidcStateSchema>;

const SsoStateSchema = Type.Object({
  ...ORIGIN,
  versions: listOf(
    Type.Object({ settings: Type.Optional(SSO_SECTION) }),
    "A version without `settings` turns single sign-on off. After concurrent applies there are several, all of which must admit a person. Empty until the first apply.",
  ),
  ofNodes: listOf(
    Type.Object({ settings: SSO_SECTION, nodes: NODES }),
    "The nodes' `auth.sso`, in which `clientSecret` stands for a file. Empty after the first apply.",
  ),
});
export type SsoStateJson = Static<typeof SsoStateSchema>;

const SectionsSchema = Type.Object({ oidc: OidcStateSchema, sso: SsoStateSchema });
export type SectionsJson = Static<typeof SectionsSchema>;

const CHANGE = {
  basedOn: text("The `revision` that the change was planned against. Any other is refused with 409."),
  file: Type.Optional(checkedString(isAccessFileName, ACCESS_FILE_NAME_RULE)),
  force: Type.Optional(
    flag(
      "Apply the section although it may lock the caller out, or is the first and lacks some of what the nodes' own keys have.",
    ),
  ),
  dryRun: Type.Optional(flag("Only check whether the change would be refused.")),
};

const SetOidcSchema = strictObject({
  ...CHANGE,
  rules: OIDC_SECTION,
  token: optionalText(
    "The OIDC token that the caller has logged in with, to show that the new rules admit it. It is not stored.",
  ),
});
export type SetOidcJson = Static<typeof SetOidcSchema>;
const SetSsoSchema = strictObject({ ...CHANGE, settings: Type.Optional(SSO_SECTION) });
export type SetSsoJson = Static<typeof SetSsoSchema>;

const SectionOutcomeSchema = Type.Object({
  ...AccessOutcomeSchema.properties,
  endsOwnLogin: Type.Optional(
    flag(
      "The change ends the caller's login, and it cannot be shown that they could log in again. Without `force`, that is refused with 409.",
    ),
  ),
});
export type SectionOutcomeJson = Static<typeof SectionOutcomeSchema>;

export const ACCESS_SECTIONS_API = defineEndpoints("accessSections", {
  list: { method: "GET", path: "/access/sections", response: SectionsSchema },
  setOidc: { method: "PUT", path: "/access/sections/oidc", body: SetOidcSchema, response: SectionOutcomeSchema },
  setSso: { method: "PUT", path: "/access/sections/sso", body: SetSsoSchema, response: SectionOutcomeSchema },
});
