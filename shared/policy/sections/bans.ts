/** The `bans` section: vulnerabilities and digests that no node serves. Every entry that matches applies. */
import { type Static, Type } from "typebox";
import { compileGlob, repositoryGlobField } from "../../glob/glob.ts";
import { isDigest } from "../../oci/digest.ts";
import { checkedString, closedObject } from "../../yaml/fields.ts";
import type { Problem } from "../../yaml/problem.ts";
import type { Rule } from "../rule.ts";
import { REASON, type SecurityRule } from "./security.ts";

const EVERY_REPOSITORY = compileGlob("**");

export const BAN = closedObject({
  // An ID with a space, a comma or a wildcard would match no finding, and so ban nothing.
  vulnerability: Type.Optional(
    checkedString((text) => /^[a-z][\w.]*-[\w.:-]+$/i.test(text), "one ID, such as CVE-2024-3094", {
      maxLength: 256,
      description: "Refuse the images in which a scan has found this, at any severity.",
    }),
  ),
  digest: Type.Optional(
    checkedString(isDigest, "a whole digest, such as sha256: and 64 hex digits", {
      description: "Refuse this manifest, layer or config, and every image and index that has it.",
    }),
  ),
  match: Type.Optional(repositoryGlobField()),
  reason: REASON,
});

export type Ban = Rule & {
  readonly kind: "vulnerability" | "digest";
  /** The digest, or the vulnerability's ID in upper case. */
  readonly subject: string;
  readonly reason: string | undefined;
};

/** The bans of one version of the policy. Only the exceptions of its own `security` rules can lift them. */
export type BanList = { readonly entries: readonly Ban[]; readonly security: readonly SecurityRule[] };

export function parseBan({ vulnerability = "", digest, match, reason }: Static<typeof BAN>, index: number): Ban {
  return {
    number: index + 1,
    match: match === undefined ? EVERY_REPOSITORY : compileGlob(match),
    tags: undefined,
    kind: digest === undefined ? "vulnerability" : "digest",
    subject: digest ?? vulnerability.toUpperCase(),
    reason,
  };
}

export function banProblems({ vulnerability, digest }: Static<typeof BAN>, at: number): readonly Problem[] {
  const hasOne = (vulnerability === undefined) !== (digest === undefined);
  return hasOne ? [] : [{ path: ["bans", at], message: "needs either vulnerability or digest" }];
}

/** Returns, for example, `CVE-2024-3094 (banned: exploited)`. */
export function formatBan({ subject, reason }: Ban): string {
  return `${subject} (banned${reason === undefined ? "" : `: ${reason}`})`;
}
