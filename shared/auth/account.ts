/** Names of accounts, and the cluster-wide documents that hold accounts, permissions and the audit log. */

import { type Static, Type } from "typebox";
import { defineCollection } from "../crdt/document.ts";
import { ANONYMOUS, PERMISSIONS } from "./caller.ts";
import { KEY_EXCLUSIONS } from "./key-exclusions.ts";
import { STORED_OIDC } from "./oidc-rule.ts";

/** The first user, who always has every permission. */
export const ADMIN = "admin";

export const ACCOUNT_NAME_RULE = `up to 64 letters, digits and . _ @ + -, other than "${ANONYMOUS}"`;

export function isAccountName(name: string): boolean {
  return /^[A-Za-z0-9][\w.@+-]{0,63}$/.test(name) && name !== ANONYMOUS;
}

/** Type of `after`: the deletions of an account name that precede a write, as the last sequence number per origin. */
export const SEEN_REMOVALS = Type.Record(Type.String(), Type.Number());
export type SeenRemovals = Static<typeof SEEN_REMOVALS>;

export const ACCOUNT = Type.Object({
  kind: Type.Enum(["user", "robot"]),
  hash: Type.String(),
  expiresMs: Type.Optional(Type.Number()),
  after: Type.Optional(SEEN_REMOVALS),
  /** A stable ID that tells accounts of the same name apart. It is stored once a user's password has changed. */
  identity: Type.Optional(Type.String()),
  /** Set for a renewed robot: its original token's hash, and old tokens that are still valid (`robot-tokens.ts`). */
  firstHash: Type.Optional(Type.String()),
  replaced: Type.Optional(Type.Array(Type.Object({ hash: Type.String(), expiresMs: Type.Number() }))),
});
export type StoredAccount = Static<typeof ACCOUNT>;
export const ACCOUNTS = defineCollection("auth/accounts", ACCOUNT);

const GRANT = Type.Object({
  who: Type.String(),
  right: Type.Enum(PERMISSIONS),
  match: Type.String(),
  after: Type.Optional(SEEN_REMOVALS),
  /** The grantee is an identity provider's account or group. A local one of the same name does not get the grant. */
  isForProvider: Type.Optional(Type.Boolean()),
  /** The ID of the team robot that the grant is for. Such a robot has no other grants. */
  teamRobot: Type.Optional(Type.String()),
});
export type Grant = Static<typeof GRANT>;
/** One document per permission, so that changes to different permissions never conflict. */
export const GRANTS = defineCollection("auth/grants", GRANT);

export function grantName({ who, right, match }: Grant): string {
  return `${who} ${right} ${match}`;
}

const PROVIDER = Type.Object({
  htpasswd: Type.Array(Type.Object({ name: Type.String(), hash: Type.String() })),
  /** Names that had a valid line, and now have an invalid one. They cannot log in, but keep their grants. */
  brokenUsers: Type.Optional(Type.Array(Type.String())),
  ...STORED_OIDC.properties,
  /** The node's `auth.sso`, without its secret. It lets nobody in: the first `sso` section is compared with it. */
  sso: Type.Optional(Type.Unknown()),
  /** How many times the node's `adminPasswordFile` has changed, and a fingerprint of its current content. */
  passwordFile: Type.Optional(Type.Object({ changes: Type.Integer(), fingerprint: Type.Optional(Type.String()) })),
  /** The hash of the token in the node's `jobsTokenFile`: see `jobs-robot.ts`. */
  jobsToken: Type.Optional(Type.String()),
});
export type Providers = Static<typeof PROVIDER>;
/** The accounts that a node's configuration adds, under the node's name. */
export const PROVIDERS = defineCollection("auth/providers", PROVIDER);

const KEY = Type.Object({
  id: Type.String(),
  /** Only a plain key has this. 0.8.0 requires it, and so verifies nothing with a protected key. */
  secret: Type.Optional(Type.String()),
  /** Only a protected key has this: the ID of the cluster key that is its secret. */
  clusterKey: Type.Optional(Type.String()),
  excludes: Type.Optional(KEY_EXCLUSIONS),
  /** The IDs of replaced keys whose known tokens stay valid: see `known-tokens.ts`. */
  keeps: Type.Optional(Type.Array(Type.String())),
  /** The members that had left when the key was made, each with its incarnation. */
  departed: Type.Optional(Type.Record(Type.String(), Type.Number())),
});
export type StoredSigningKey = Static<typeof KEY>;
/** A key that this node can sign and verify with. */
export type SigningKey = Pick<StoredSigningKey, "id" | "excludes"> & { readonly secret: string };

/** Whether the key's secret is outside the metadata, and so in no backup. */
export function isProtected(key: StoredSigningKey | undefined): key is StoredSigningKey & { clusterKey: string } {
  return key?.clusterKey !== undefined;
}

/** One document, whose existence means that accounts are on. All its concurrent versions verify tokens. */
export const SIGNING_KEYS = defineCollection("auth/keys", KEY);
export const SIGNING_KEY_NAME = "current";

const AUDIT_ENTRY = Type.Object({
  action: Type.String(),
  subject: Type.String(),
  detail: Type.Optional(Type.String()),
  /** The ID of the drill whose end this records. Of concurrent ends, the log lists only the one that counts. */
  endOfDrill: Type.Optional(Type.String()),
});
export type AuditEntry = Static<typeof AUDIT_ENTRY>;
export const AUDIT_LOG = defineCollection("auth/audit", AUDIT_ENTRY);
/**
 * The `image.*` entries. They are stored apart because there can be millions, which would slow down every search for
 * an account change, and displace the oldest entries that nodes compare.
 */
export const IMAGE_AUDIT_LOG = defineCollection("auth/image-audit", AUDIT_ENTRY);
/** Nodes compare this many of their oldest audit entries to recognize a current or former member. */
export const AUDIT_ENTRIES_COMPARED = 100;
