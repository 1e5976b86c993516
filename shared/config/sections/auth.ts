import { Type } from "typebox";
import { ACCOUNT_NAME_RULE, isAccountName } from "../../auth/account.ts";
import { isLoopbackHost } from "../../host-port.ts";
import { checkedString, closedObject } from "../../yaml/fields.ts";
import { section } from "../section.ts";

/** Keys that are fetched without TLS could be replaced on the way. */
export function isTrustworthyUrl(text: string): boolean {
  const url = URL.parse(text);
  return (
    url?.protocol === "https:" || (url?.protocol === "http:" && isLoopbackHost(url.hostname.replaceAll(/[[\]]/g, "")))
  );
}

const OIDC_RULE = closedObject({
  issuer: checkedString(isTrustworthyUrl, "an https URL", {
    description: "The `iss` claim. Its keys are found by OpenID Connect discovery.",
  }),
  audience: Type.String({ minLength: 1, description: "The `aud` claim." }),
  claims: Type.Record(Type.String(), Type.String(), {
    minProperties: 1,
    description:
      "Claims that must all match; `*` stands for any text. A public issuer signs tokens for anybody, so one is required.",
  }),
  name: checkedString(isAccountName, ACCOUNT_NAME_RULE, { description: "The account that such a token logs in as." }),
});

export const AUTH = section({
  keys: {
    auth: Type.Optional(
      closedObject({
        adminPasswordFile: Type.Optional(
          Type.String({
            minLength: 1,
            description:
              "Turns accounts on. File with the password of `admin`, valid at this node until one is set with `meridian user passwd`.",
          }),
        ),
        htpasswdFile: Type.Optional(
          Type.String({
            minLength: 1,
            description: "Turns accounts on. File of users with bcrypt hashes; reloaded when it changes.",
          }),
        ),
        oidc: Type.Optional(
          Type.Array(OIDC_RULE, {
            description:
              "Turns accounts on. OIDC tokens that are accepted as passwords; the first rule that matches wins.",
          }),
        ),
        admins: Type.Optional(
          Type.Array(checkedString(isAccountName, ACCOUNT_NAME_RULE), {
            description: "Accounts that are cluster administrators at this node without a grant.",
          }),
        ),
      }),
    ),
  },
  read: ({ auth = {} }, report) => {
    const isOn =
      auth.adminPasswordFile !== undefined || auth.htpasswdFile !== undefined || (auth.oidc ?? []).length > 0;
    if (!isOn && (auth.admins ?? []).length > 0) {
      report({ path: ["auth", "admins"], message: "needs adminPasswordFile, htpasswdFile or oidc beside it" });
    }
    return { auth: isOn ? auth : undefined };
  },
});
