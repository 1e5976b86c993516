import { Type } from "typebox";
import { ACCOUNT_NAME_RULE, isAccountName } from "../../auth/account.ts";
import { checkedString, closedObject } from "../../yaml/fields.ts";
import { section } from "../section.ts";
import { NODE_OIDC } from "../superseded/oidc.ts";
import { NODE_SSO } from "../superseded/sso.ts";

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
        initialPasswordFile: Type.Optional(
          Type.String({
            minLength: 1,
            description:
              "Turns accounts on. File with the password that `admin` gets, in all regions, if this node starts a new cluster.",
          }),
        ),
        required: Type.Optional(
          Type.Boolean({
            description: "`true` turns accounts on without adding one, for a node that joins a cluster.",
          }),
        ),
        htpasswdFile: Type.Optional(
          Type.String({
            minLength: 1,
            description: "Turns accounts on. File of users with bcrypt hashes; reloaded when it changes.",
          }),
        ),
        jobsTokenFile: Type.Optional(
          Type.String({
            minLength: 1,
            description:
              "File with a token of the robot `chart-jobs`, a cluster administrator for the Helm chart's Jobs. It may be absent, and is reloaded when it changes.",
          }),
        ),
        oidc: Type.Optional(NODE_OIDC),
        sso: Type.Optional(NODE_SSO),
        admins: Type.Optional(
          Type.Array(checkedString(isAccountName, ACCOUNT_NAME_RULE), {
            default: [],
            description: "Accounts that are cluster administrators at this node without a grant.",
          }),
        ),
      }),
    ),
  },
  read: ({ auth = {} }, report) => {
    const isOn =
      auth.required === true ||
      (auth.adminPasswordFile ?? auth.initialPasswordFile ?? auth.htpasswdFile ?? auth.sso) !== undefined ||
      (auth.oidc ?? []).length > 0;
    if (!isOn && (auth.admins ?? []).length > 0) {
      report({
        path: ["auth", "admins"],
        message: "needs adminPasswordFile, htpasswdFile or required: true beside it",
      });
    }
    if (!isOn && auth.jobsTokenFile !== undefined) {
      report({
        path: ["auth", "jobsTokenFile"],
        message: "needs adminPasswordFile, htpasswdFile or required: true beside it",
      });
    }
    return { auth: isOn ? auth : undefined };
  },
});
