import type { NodeId } from "../../shared/cluster/identity.ts";

/** Kinds that are listed twice are twice as common. */
export const REQUESTS = [
  "add",
  "add",
  "remove",
  "replace",
  "passwd",
  "passwd",
  "admin-passwd",
  "grant",
  "grant",
  "grant",
  "revoke",
  "htpasswd",
  "rotate-key",
  "push",
] as const;
export const MEMBER_REQUESTS = ["group-add", "group-take-out", "group-rejoin"] as const;
export const GROUP_REQUESTS = [...MEMBER_REQUESTS, "group-grant", "group-remove", "group-replace"] as const;
export const FAULTS = ["cut", "cut", "heal", "heal", "crash", "wipe"] as const;
/** How a node with an empty disk is configured. */
export const SETUPS = ["auth and join", "join", "auth", "forceSolo"] as const;

export type RequestKind = (typeof REQUESTS | typeof GROUP_REQUESTS)[number] | "apply-file" | "apply-rules" | "logout";
export type Setup = (typeof SETUPS)[number];

export type AccountStep = {
  readonly atMs: number;
  readonly node: NodeId;
} & (
  | { readonly kind: "check" } // Heals everything and checks, before later steps cover up what went wrong.
  | { readonly kind: RequestKind; readonly name: string; readonly repo: string }
  /** `from` are the nodes from which a cut separates `node`, or that it cannot reach when it starts empty. */
  | { readonly kind: (typeof FAULTS)[number]; readonly from: readonly NodeId[]; readonly setup: Setup }
);
