/** Valid policies that reach a limit: 500 rules in a section, 100 KiB, or 16 times that with aliases written out. */
import { createPrivateKey, createPublicKey, X509Certificate } from "node:crypto";
import { rootCertificates } from "node:tls";

const RULES_MAX = 500;
const BYTES_MAX = 100 * 1024;
const EXPANDED_MAX = 15 * BYTES_MAX;
const ALIASES_MAX = 90;
/** What precedes the seed of an Ed25519 key in PKCS #8. */
const KEY_PREFIX = "302e020100300506032b657004220420";

/** Each makes distinct globs that are valid for repositories and for tags. */
export const GLOBS = {
  name: (id) => `team${id}`,
  prefix: (id) => `team${id}-*`,
  leadingStar: (id) => `*-${id}*`,
  negation: (id) => `!*${id}`,
  longName: (id) => `${"a".repeat(120)}${id}`,
  stars: (id) => `${"*a".repeat(60)}*${id}`,
  classes: (id) => `*${Array.from("bcdefghijklmnopqrstuvwxyz0123456789", (one) => `[a${one}]*`).join("")}${id}`,
  optional: (id) => `${"{a,*b}".repeat(4)}${"a*".repeat(55)}${id}`,
  words: (id) => `{${Array.from({ length: 36 }, (_, at) => `${at.toString(36)}${id}`).join()}}*`,
  wildProduct: (id) => `${"*{a,b}".repeat(8)}${"?".repeat(100)}${id}`,
  product: (id) => `${"{a,b}".repeat(8)}${id}`,
} satisfies Record<string, (id: string) => string>;

export type Recipe = {
  /** They share the limits equally. */
  readonly sections: readonly (keyof typeof SECTIONS)[];
  /** The rules take turns in these. */
  readonly globs: readonly (keyof typeof GLOBS)[];
  readonly hasTags: boolean;
  /** The length of each list in a rule. */
  readonly listLength: number;
  readonly hasAliases: boolean;
};

type Parts = {
  readonly at: number;
  readonly match: string;
  /** Empty, or the key `tags` after a comma. */
  readonly tags: string;
  /** Differs between two editions of the policy. */
  readonly edition: number;
  readonly list: (brackets: "[]" | "{}", entry: (id: string, glob: string, at: number) => string) => string;
};

/** By a name of its own, the key of a section and one of its rules. The regions `r0` and `r1` must exist. */
export const SECTIONS = {
  concerns: [
    "replication",
    ({ match, tags, edition }) => `{match: ${match}${tags},writeConcern: {regions: ${2 - edition}}}`,
  ],
  never: ["replication", ({ match, at }) => `{match: ${match},regions: {r${at % 2}: never}}`],
  regions: ["replication", ({ match, list }) => `{match: ${match},regions: ${list("{}", (id) => `zone${id}: never`)}}`],
  platforms: [
    "replication",
    ({ match, tags, list }) =>
      `{match: ${match}${tags},regions: {r0: eager},platforms: {r0: ${list("[]", (id) => `linux/a${id}`)}}}`,
  ],
  immutable: ["immutable", ({ match, tags }) => `{match: ${match}${tags}}`],
  retention: [
    "retention",
    ({ match, tags, list }) => `{match: ${match}${tags},keepTags: ${list("[]", (_, glob) => glob)}}`,
  ],
  quotas: ["quotas", ({ match, edition }) => `{match: ${match},size: ${1 + edition}GB}`],
  exceptions: ["security", ({ match, list }) => `{match: ${match},ignore: ${list("[]", (id) => `{id: c${id}}`)}}`],
  keys: ["security", ({ match, list }) => `{match: ${match},signedBy: ${list("[]", (id) => publicKey(id))}}`],
  identities: [
    "security",
    ({ match, list }) =>
      `{match: ${match},signedBy: ${list("[]", (id) => `{issuer: "https://token.actions.test",identity: "https://a/${"{a,b}".repeat(9)}${id}/*"}`)}}`,
  ],
  networks: ["replication", ({ match }) => `{match: ${match},regions: {r1: never}}`],
  // Only for functions that connect to nothing.
  dockerHub: [
    "upstreams",
    ({ at, list }) =>
      `{prefix: h${at},url: "https://docker.io",follow: ${list("[]", (_, glob) => `{match: ${glob}}`)}}`,
  ],
  follow: [
    "upstreams",
    ({ at, match, list }) =>
      `{prefix: u${at},url: "http://127.0.0.1:1",allow: ${match},follow: ${list("[]", (_, glob) => `{match: ${glob},prune: true}`)}}`,
  ],
  expiry: [
    "upstreams",
    ({ at, edition }) => `{prefix: u${at},url: "http://127.0.0.1:1"${edition === 0 ? ",unusedFor: 1d" : ""}}`,
  ],
  exports: [
    "exports",
    ({ at, tags, edition }) =>
      `{match: e${at}/x${at}${tags},stripPrefix: e${at},to: "http://127.0.0.1:1",overrideNever: ${edition === 1}}`,
  ],
  bandwidth: [
    "bandwidth",
    ({ at, edition }) =>
      `{from: r0,to: r1,limit: ${1 + edition * at}MB/s${at + 1 < RULES_MAX ? `,window: "${Math.floor(at / 50)}:${10 + (at % 50)}-23:00"` : ""}}`,
  ],
  prices: ["prices", ({ at }) => `{from: r0,to: r1,perGB: ${at}}`],
  limits: ["limits", ({ at, edition }) => `{to: "group:g${at}",pullRate: ${1 + edition * at}MB/s}`],
} satisfies Record<string, readonly [string, (parts: Parts) => string]>;

/** The second edition has other entries in its lists, weaker settings, and its globs in other places. */
export function largePolicy(recipe: Recipe, edition: 0 | 1 = 0): string {
  const rules = new Map<string, string[]>();
  const anchors = new Anchors(recipe.hasAliases);
  const others = otherSections(recipe, edition);
  const textOf = (): string =>
    others + Array.from(rules, ([section, list]) => `${section}: [${list.join()}]\n`).join("");
  let [bytes, expanded] = [200 + others.length, expandedSize(others)];
  for (let at = 0; at < RULES_MAX; at += 1) {
    for (const name of recipe.sections) {
      const [section, ruleOf] = SECTIONS[name];
      const list = rules.getOrInsert(section, []);
      if (list.length === RULES_MAX) continue;
      const rule = ruleOf(partsOf(recipe, anchors, { name, at, edition }));
      bytes += rule.length + 1;
      expanded += expandedSize(rule) + anchors.takeAliasedSize();
      if (bytes > BYTES_MAX || expanded > EXPANDED_MAX) return textOf();
      list.push(rule);
    }
  }
  return textOf();
}

function partsOf(recipe: Recipe, anchors: Anchors, rule: { name: string; at: number; edition: number }): Parts {
  const { name, at, edition } = rule;
  const globOf = (index: number, salt: string): string =>
    JSON.stringify(GLOBS[recipe.globs[index % recipe.globs.length] ?? "name"](`${index.toString(36)}${salt}`));
  const turn = at % recipe.globs.length;
  const entries = (entry: Parameters<Parts["list"]>[1]): string => {
    const written: string[] = [];
    for (let [index, bytes] = [0, 0]; index < recipe.listLength && bytes < BYTES_MAX / 4; index += 1) {
      if ((name === "follow" || name === "dockerHub") && index === RULES_MAX) break;
      written.push(entry(`${index.toString(36)}${edition}`, globOf(index, `${edition}`), index));
      bytes += written.at(-1)?.length ?? 0;
    }
    return written.join();
  };
  return {
    at,
    edition,
    match: anchors.use(`match ${name} ${turn}`, () => globOf(at + edition, name.charAt(0))),
    get tags() {
      return recipe.hasTags ? `,tags: ${anchors.use(`tags ${name} ${turn}`, () => globOf(at + 1, "t"))}` : "";
    },
    list: (brackets, entry) => anchors.use(`list ${name}`, () => `${brackets[0]}${entries(entry)}${brackets[1]}`),
  };
}

class Anchors {
  readonly #isEnabled: boolean;
  readonly #latest = new Map<string, { readonly name: string; readonly size: number; uses: number }>();
  #count = 0;
  #aliasedSize = 0;

  constructor(isEnabled: boolean) {
    this.#isEnabled = isEnabled;
  }

  /** Returns an alias of the last value of this kind, or else a new value. */
  use(kind: string, write: () => string): string {
    if (!this.#isEnabled) return write();
    const anchor = this.#latest.get(kind);
    if (anchor !== undefined && anchor.uses < ALIASES_MAX) {
      anchor.uses += 1;
      this.#aliasedSize += anchor.size;
      return `*${anchor.name} `;
    }
    this.#count += 1;
    const [name, text] = [`a${this.#count}`, write()];
    this.#latest.set(kind, { name, size: expandedSize(text), uses: 0 });
    return `&${name} ${text}`;
  }

  takeAliasedSize(): number {
    const size = this.#aliasedSize;
    this.#aliasedSize = 0;
    return size;
  }
}

/** At least what the reader counts: the characters, and 8 for each node. */
function expandedSize(yaml: string): number {
  return yaml.length + 8 * yaml.replaceAll(/"[^"]*"/g, "").split(/[,:[{]/).length;
}

/** Returns the sections that are no lists of rules. */
function otherSections({ sections, listLength }: Recipe, edition: number): string {
  const entries = Array.from({ length: Math.min(listLength, 1_500) }, (_, at) => at);
  const subnets = entries.map((at) => `"${at.toString(16)}::/${16 + (at % 113)}"`);
  const certificate = new X509Certificate(rootCertificates[0] ?? "");
  const trustedRoot = {
    certificateAuthorities: [{ certChain: { certificates: [{ rawBytes: certificate.raw.toString("base64") }] } }],
    tlogs: [
      {
        publicKey: { rawBytes: certificate.publicKey.export({ type: "spki", format: "der" }).toString("base64") },
        logId: { keyId: `${edition}` },
      },
    ],
    notes: entries,
  };
  return [
    sections.includes("networks") ? `networks: {r${edition}: [${subnets.join()}]}\n` : "",
    sections.includes("identities") ? `trustedRoot: ${JSON.stringify(trustedRoot)}\n` : "",
  ].join("");
}

function publicKey(id: string): string {
  const key = Buffer.concat([Buffer.from(KEY_PREFIX, "hex"), Buffer.from(id.padEnd(32))]);
  const privateKey = createPrivateKey({ key, format: "der", type: "pkcs8" });
  return JSON.stringify(createPublicKey(privateKey).export({ type: "spki", format: "pem" }));
}
