import { ACCESS_SECTIONS_API, type SectionOutcomeJson } from "../../../../shared/api/access-sections.ts";
import { conflict } from "../../../registry/accounts/refusals.ts";
import type { Route } from "../../request/call.ts";
import { apiRoute, writeApiRoute } from "../api-route.ts";
import { keepsOidcLogin, keepsSsoLogin } from "./own-login.ts";

export const ACCESS_SECTION_ROUTES: readonly Route[] = [
  apiRoute(ACCESS_SECTIONS_API.list, {
    access: "view-cluster",
    summary: "The OIDC rules and the settings of single sign-on that are in force, and where they come from",
    handle: (_call, { operations }) => operations.accessSections.list(),
  }),
  writeApiRoute(ACCESS_SECTIONS_API.setOidc, {
    access: "manage",
    summary: "Replaces the cluster's OIDC rules; the nodes' auth.oidc never counts again",
    handle: async (call, deps) => {
      const outcome = expectKeptOrForced(await keepsOidcLogin(call, deps, call.json), call.json.force);
      await deps.operations.accessSections.setOidc(call.actor, call.json);
      return outcome;
    },
  }),
  writeApiRoute(ACCESS_SECTIONS_API.setSso, {
    access: "manage",
    summary: "Replaces the cluster's settings of single sign-on; the nodes' auth.sso never counts again",
    handle: async (call, deps) => {
      const outcome = expectKeptOrForced(keepsSsoLogin(call, deps, call.json.settings), call.json.force);
      await deps.operations.accessSections.setSso(call.actor, call.json);
      return outcome;
    },
  }),
];

/** @throws {RegistryError} */
function expectKeptOrForced(keepsLogin: boolean, force: boolean | undefined): SectionOutcomeJson {
  if (keepsLogin) return {};
  if (force === true) return { endsOwnLogin: true };
  throw conflict(
    "this ends your own login, and you may be unable to log in again",
    "apply it as an administrator who stays, or with --force",
  );
}
