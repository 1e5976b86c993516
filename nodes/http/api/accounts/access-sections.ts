import { ACCESS_SECTIONS_API } from "../../../../shared/api/access-sections.ts";
import { DOCUMENT_BYTES_MAX } from "../../../../shared/crdt/document.ts";
import type { Route } from "../../request/call.ts";
import { apiRoute, writeApiRoute } from "../api-route.ts";

export const ACCESS_SECTION_ROUTES: readonly Route[] = [
  apiRoute(ACCESS_SECTIONS_API.list, {
    access: "view-cluster",
    summary: "The OIDC rules and the settings of single sign-on that are in force, and where they come from",
    handle: (_call, { operations }) => operations.accessSections.list(),
  }),
  writeApiRoute(ACCESS_SECTIONS_API.setOidc, {
    access: "manage",
    summary: "Replaces the cluster's OIDC rules; the nodes' auth.oidc never counts again",
    bodyBytesMax: DOCUMENT_BYTES_MAX,
    handle: async ({ json, actor }, { operations }) => {
      await operations.accessSections.setOidc(actor, json);
      return {};
    },
  }),
  writeApiRoute(ACCESS_SECTIONS_API.setSso, {
    access: "manage",
    summary: "Replaces the cluster's settings of single sign-on; the nodes' auth.sso never counts again",
    handle: async ({ json, actor }, { operations }) => {
      await operations.accessSections.setSso(actor, json);
      return {};
    },
  }),
];
