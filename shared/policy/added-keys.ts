/**
 * The keys that the policy has gained since its first release. Nodes cannot read a text with a key that they do not
 * know, so a policy that uses one
 *
 *   - is refused while a member is too old (`registry/policy/apply-policy.ts`),
 *   - keeps older nodes out while it is in force (`cluster/policy/guard-policy.ts`), and
 *   - is stored in a field they ignore, with a reduced text per older protocol (`storedTextOf`). No peer can stop an
 *     older release from being started on a data directory or a backup.
 */

import { FIRST_PROTOCOL_WITH } from "../cluster/protocol-features.ts";
import { isJsonArray, isJsonObject } from "../encoding/json.ts";
import { projectOf } from "./sections/upstreams.ts";
import type { StoredPolicy } from "./stored-policy.ts";

/**
 * Each key, as `section` or `section[].key`, with the first version of the protocol whose nodes all obey it. The first key
 * after a release needs a new `PROTOCOL_VERSION_MAX`.
 */
export const ADDED_KEYS: Readonly<Record<string, number>> = {
  exports: FIRST_PROTOCOL_WITH.exports,
  "exports[].stripPrefix": FIRST_PROTOCOL_WITH.stripPrefix,
  forgetDeletesAfter: FIRST_PROTOCOL_WITH.floor,
  "retention[].keepImages": FIRST_PROTOCOL_WITH.keepImages,
  "retention[].keepPulledFor": FIRST_PROTOCOL_WITH.lastPulls,
  "security[].enforce": FIRST_PROTOCOL_WITH.gateModes,
  "security[].signedBy[].identity": FIRST_PROTOCOL_WITH.keyless,
  "security[].signedBy[].issuer": FIRST_PROTOCOL_WITH.keyless,
  "security[].signedBy[].repository": FIRST_PROTOCOL_WITH.signerRepository,
  "security[].unsupported": FIRST_PROTOCOL_WITH.gateModes,
  trustedRoot: FIRST_PROTOCOL_WITH.keyless,
  upstreams: FIRST_PROTOCOL_WITH.upstreams,
  "upstreams[].follow": FIRST_PROTOCOL_WITH.follow,
  "upstreams[].follow[].newest": FIRST_PROTOCOL_WITH.followNewest,
};

/** A value that older nodes reject under a known key. Their text of the policy omits that rule. */
const UPSTREAM_PATH = { name: "a path in upstreams[].url", protocol: FIRST_PROTOCOL_WITH.upstreamPaths };
/** Another such value. Older nodes read `lazy`, which requires the same copies. */
const AUTO_MODE = { name: "auto in replication[].regions", protocol: FIRST_PROTOCOL_WITH.autoMode };

/**
 * Replaces a signer identity that older nodes do not support, so that they still require a signature.
 * Nobody can sign with it: it is the point of Ed25519 with y = 3, which was not made from a private key.
 */
const UNUSABLE_KEY =
  "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAAwAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n-----END PUBLIC KEY-----";

const REDUCED_NOTE = "# This release is too old for the cluster's policy. These are the rules that it can obey.\n";

/** Returns the policy's text for each protocol version. `document` is the parsed form of the valid policy `text`. */
export function storedTextOf(text: string, document: object): Pick<StoredPolicy, "text" | "extended" | "later"> {
  const dropped = new Map<string, number>();
  withoutAddedKeys(document, "", { protocol: 0, dropped });
  const newest = Math.max(0, ...dropped.values());
  const textFor = (protocol: number): string => (protocol === newest ? text : reducedText(document, protocol));
  const extensions = [...Map.groupBy(dropped, ([, protocol]) => protocol)]
    .map(([protocol, keys]) => ({ text: textFor(protocol), keys: keys.map(([key]) => key), protocol }))
    .toSorted((left, right) => left.protocol - right.protocol);
  const extended = extensions.find(({ protocol }) => protocol === FIRST_PROTOCOL_WITH.extendedPolicy);
  const later = extensions.filter((one) => one !== extended);
  return {
    text: textFor(0),
    ...(extended === undefined ? {} : { extended }),
    ...(later.length === 0 ? {} : { later }),
  };
}

function reducedText(document: object, protocol: number): string {
  const known = withoutAddedKeys(document, "", { protocol, dropped: new Map() });
  // Drop retention entirely: an omitted key may be the one that protects an image.
  const json = JSON.stringify({ ...known, retention: undefined });
  // The YAML reader treats an unescaped U+FFFD as an encoding error.
  return `${REDUCED_NOTE}${json.replaceAll("\uFFFD", String.raw`\uFFFD`)}\n`;
}

/** Keeps the keys that nodes of `protocol` obey, and collects the others in `dropped`. */
type Reduction = { readonly protocol: number; readonly dropped: Map<string, number> };

function withoutAddedKeys(mapping: object, prefix: string, reduction: Reduction): object {
  const reduce = (value: unknown, path: string): unknown => {
    if (isJsonArray(value)) {
      const items = path === "upstreams" ? withoutUpstreamPaths(value, reduction) : value;
      return items.map((item) => reduce(item, `${path}[]`)).filter((item) => item !== undefined);
    }
    if (value === "auto" && prefix === "replication[].regions." && reduction.protocol < AUTO_MODE.protocol) {
      reduction.dropped.set(AUTO_MODE.name, AUTO_MODE.protocol);
      return "lazy";
    }
    if (!isJsonObject(value)) return value;
    const known = withoutAddedKeys(value, `${path}.`, reduction);
    if (Object.keys(value).every((key) => key in known)) return known;
    // Drop the whole rule: without its new keys it would export to other repositories at the target.
    if (path === "exports[]") return undefined;
    // Each key of an identity narrows it, so without one it would accept more signers.
    return path === "security[].signedBy[]" ? UNUSABLE_KEY : known;
  };
  const kept: [string, unknown][] = [];
  for (const [key, value] of Object.entries(mapping)) {
    const path = `${prefix}${key}`;
    // Recurse first, because an added section may contain keys that were added later.
    const reduced = reduce(value, path);
    const protocol = ADDED_KEYS[path];
    if (protocol === undefined || protocol <= reduction.protocol) kept.push([key, reduced]);
    else reduction.dropped.set(path, protocol);
  }
  // An older node would enforce a warn-only rule, so only its `match` is kept, which stops later rules from applying.
  const onlyWarns = prefix === "security[]." && "enforce" in mapping && mapping.enforce === false;
  const wouldEnforce = onlyWarns && kept.every(([key]) => key !== "enforce");
  return Object.fromEntries(wouldEnforce ? kept.filter(([key]) => key === "match") : kept);
}

function withoutUpstreamPaths(rules: readonly unknown[], { protocol, dropped }: Reduction): readonly unknown[] {
  if (protocol >= UPSTREAM_PATH.protocol) return rules;
  const kept = rules.filter((rule) => !isJsonObject(rule) || projectOf(new URL(String(rule["url"]))) === "");
  if (kept.length < rules.length) dropped.set(UPSTREAM_PATH.name, UPSTREAM_PATH.protocol);
  return kept;
}
