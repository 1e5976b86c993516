/** Fuzz targets for what decides about access: globs, the policy, scopes, tokens and signatures. */
import { deepEqual, equal, ok } from "node:assert/strict";
import { createHmac, createPrivateKey, createPublicKey, generateKeyPairSync, sign, timingSafeEqual } from "node:crypto";
import { verifyToken } from "../../nodes/http/auth/bearer-token.ts";
import { formatScope, grantScopes } from "../../nodes/http/auth/scope.ts";
import type { Permission } from "../../shared/auth/caller.ts";
import { Permissions } from "../../shared/auth/permissions.ts";
import { parseRegion } from "../../shared/cluster/identity.ts";
import { compileGlob, isWellFormedGlob } from "../../shared/glob/glob.ts";
import { globProblem } from "../../shared/glob/syntax.ts";
import { digestOf, hexOf } from "../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../shared/oci/reference.ts";
import { explainPolicy } from "../../shared/policy/explain.ts";
import { readPolicy } from "../../shared/policy/read-policy.ts";
import { removedProtections } from "../../shared/policy/removed-protections.ts";
import { checkSignature } from "../../shared/security/cosign.ts";
import { matchesByManual, NAMES, releasedMatcher } from "../support/fixtures/glob-reference.ts";
import type { FuzzTarget } from "../support/fuzz/fuzzer.ts";

const CPU_MS_MAX = 500;
const GLOB_WORDS = [
  "a",
  "b",
  "/",
  "*",
  "*a",
  "**",
  "/**",
  "?",
  "{,}",
  "{a,b}",
  "{",
  ",",
  "}",
  "[a-b]",
  "[^a]",
  "!",
  ".",
];
const JSON_WORDS = ["{", "}", "[", "]", ",", ":", '"', "null", "1e999", '"__proto__":'];
/** The references backtrack. */
const COMPARED_LENGTH_MAX = 24;

function runGlob(input: Buffer): void {
  const pattern = input.toString();
  for (const kind of ["repository", "tag"] as const) {
    const isAccepted = globProblem(pattern, kind) === undefined;
    if (!isWellFormedGlob(pattern, kind)) {
      equal(isAccepted, false);
      continue;
    }
    const { matches } = compileGlob(pattern);
    for (const longest of ["a".repeat(255), `${"a/".repeat(127)}a`]) matches(longest);
    if (pattern.length > COMPARED_LENGTH_MAX) continue;
    const reference = isAccepted ? matchesByManual(pattern) : releasedMatcher(pattern);
    deepEqual(NAMES[kind].filter(matches), NAMES[kind].filter(reference));
  }
}

const REGIONS = ["eu", "us"].map(parseRegion);
const POLICY_WORDS = [
  "&a ",
  "*a",
  "k: 1\n",
  "  - ",
  "? ",
  "!!omap ",
  "<<: ",
  "  - {match: a/**}\n",
  ", tags: v*",
  "never",
];

function runPolicy(input: Buffer): void {
  const read = readPolicy(input.toString(), REGIONS);
  if (read.kind === "invalid") return ok(read.mistakes.length > 0, "a refusal names a mistake");
  explainPolicy(read.value, parseRepositoryName("a".repeat(255)), parseTag("v1"), REGIONS);
  deepEqual(removedProtections(read.value, read.value, REGIONS), []);
}

const GRANTED = new Permissions([{ who: "ada", right: "pull", match: "{a,b}/**" }], []);
const CALLER = { may: (right: Permission, repo: string) => GRANTED.find("ada", right, repo) !== undefined };
const SCOPE_WORDS = [
  "repository:",
  "repository(plugin):",
  "registry:catalog:*",
  "a/",
  "../",
  ":pull",
  ",push",
  ":*",
  " ",
];

function runScope(input: Buffer): void {
  const granted = grantScopes(input.toString().split(" "), CALLER);
  const texts = granted.map(formatScope);
  for (const text of texts) ok(/^(?:registry:catalog:\*|repository:[ab](?:\/[a-z0-9][\w.-]*)*:pull)$/.test(text), text);
  deepEqual(grantScopes(texts, CALLER), granted);
}

const SECRET = Buffer.alloc(32, 1);
const CONTEXT = { keys: [{ id: "k", secret: SECRET.toString("base64url") }], cluster: "c", nowMs: 1_000_000 };
const TOKEN_PARTS =
  '{"alg":"HS256","kid":"k"}\n{"iss":"meridian","aud":"c","sub":"ada","cred":"1","jti":"t","exp":2000}';
const TOKEN_WORDS = [".", "none", "RS256", '"crit":["b64"],"b64":false,', '"nbf":3000,', '"access":[{"actions":[]}],'];

/** `parts` has the header on its first line, and the claims on the second. */
function tokenOf(parts: string, secret: Buffer): string {
  const signed = parts
    .split("\n", 2)
    .map((part) => Buffer.from(part).toString("base64url"))
    .join(".");
  return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
}

const TOKEN = tokenOf(TOKEN_PARTS, SECRET);

/** Tries the input as a token, and as the content of one, since no mutation gets past a signature. */
async function runToken(input: Buffer): Promise<void> {
  const text = input.toString("latin1");
  const isIssued = input.length === TOKEN.length && timingSafeEqual(input, Buffer.from(TOKEN));
  equal((await verifyToken(text, CONTEXT)) !== undefined, isIssued);
  equal(await verifyToken(tokenOf(text, Buffer.alloc(32, 2)), CONTEXT), undefined);
  const login = await verifyToken(tokenOf(text, SECRET), CONTEXT);
  if (login !== undefined) {
    ok(login.expiresMs > CONTEXT.nowMs && text.includes('"HS256"'), "only a valid token logs in");
  }
}

/** An Ed25519 key in PKCS #8. Its signatures are the same at each run, so the corpus stays valid. */
const SIGNER = createPrivateKey({
  key: Buffer.concat([Buffer.from("302e020100300506032b657004220420", "hex"), SECRET]),
  format: "der",
  type: "pkcs8",
});
const TRUSTED = [createPublicKey(SIGNER.export({ format: "pem", type: "pkcs8" }))];
const STRANGER = generateKeyPairSync("ed25519").publicKey;
const IMAGE = digestOf(Buffer.from("image"));
const PREDICATE = "https://sigstore.dev/cosign/sign/v1";
const STATEMENT = JSON.stringify({ predicateType: PREDICATE, subject: [{ digest: { sha256: hexOf(IMAGE) } }] });
const SIMPLE = JSON.stringify({ critical: { image: { "docker-manifest-digest": IMAGE } } });
const ANNOTATIONS = {
  "dev.cosignproject.cosign/signature": sign(null, Buffer.from(SIMPLE), SIGNER).toString("base64"),
};

function bundleOf(statement: Buffer): Buffer {
  const payloadType = "application/vnd.in-toto+json";
  const head = Buffer.from(`DSSEv1 ${payloadType.length} ${payloadType} ${statement.length} `);
  const signatures = [{ sig: sign(null, Buffer.concat([head, statement]), SIGNER).toString("base64") }];
  return Buffer.from(
    JSON.stringify({ dsseEnvelope: { payloadType, payload: statement.toString("base64"), signatures } }),
  );
}

const BUNDLE = bundleOf(Buffer.from(STATEMENT));

/** Tries the input as a payload of the older format, as a bundle, and as the signed statement in one. */
async function runSignature(input: Buffer): Promise<void> {
  const passes = async (format: string, bytes: Buffer, keys = TRUSTED): Promise<boolean> => {
    const layer = { mediaType: `application/vnd.dev.${format}+json`, digest: digestOf(bytes), size: bytes.length };
    const absent = { urls: [], artifactType: undefined, platform: undefined };
    const signers = { keys, identities: [], trustedRoot: undefined };
    return (await checkSignature({ ...layer, ...absent, annotations: ANNOTATIONS }, bytes, IMAGE, signers)).isValid;
  };
  equal(await passes("cosign.simplesigning.v1", input), input.toString() === SIMPLE);
  const bundle = "sigstore.bundle.v0.3";
  if (await passes(bundle, input)) equal(await passes(bundle, input, [STRANGER]), false);
  else ok(!input.equals(BUNDLE), "the valid bundle passes");
  if (await passes(bundle, bundleOf(input))) {
    const statement = JSON.stringify(JSON.parse(new TextDecoder().decode(input)));
    ok(statement.includes(`"${hexOf(IMAGE)}"`) && statement.includes(`"${PREDICATE}"`), "it approves this image");
  }
}

const POLICIES = [
  "replication:\n  - {match: a/**, regions: {us: never}, copies: 2, writeConcern: {regions: 1, timeout: 5s}}\n",
  "bandwidth:\n  - {from: eu, to: '*', limit: 1MB/s, window: 08:00-18:00}\nquotas:\n  - {match: '*a', size: 1GiB}\n",
  "immutable:\n  - &a {match: '{a,b}*'}\nretention:\n  - *a\n  - {match: '**', keepTags: [v*], untagged: 1d}\n",
  "security:\n  - {match: a, blockSeverity: high, unsupported: block, ignore: [{id: CVE-1, until: 2027-06-01}]}\n",
  JSON.stringify({
    security: [{ match: "a", signedBy: TRUSTED.map((key) => key.export({ format: "pem", type: "spki" })) }],
  }),
];

export const GUARD_TARGETS: readonly FuzzTarget[] = [
  {
    name: "glob",
    run: runGlob,
    bytesMax: 256,
    dictionary: GLOB_WORDS,
    // In this order: V8 cannot be interrupted in the expression for the last one, so it would hang without a report.
    seeds: ["a/**", `${"*a".repeat(40)}x`, `${"{,}".repeat(40)}x`],
  },
  { name: "policy", run: runPolicy, bytesMax: 4_096, dictionary: [...POLICY_WORDS, ...GLOB_WORDS], seeds: POLICIES },
  { name: "scope", run: runScope, bytesMax: 32_768, dictionary: SCOPE_WORDS, seeds: ["repository:a/b:pull,push"] },
  {
    name: "token",
    run: runToken,
    bytesMax: 16_384,
    dictionary: [...TOKEN_WORDS, ...JSON_WORDS],
    seeds: [TOKEN, TOKEN_PARTS],
  },
  {
    name: "signature-bundle",
    run: runSignature,
    bytesMax: 65_536,
    dictionary: ['{"sig":""},', ...JSON_WORDS],
    seeds: [SIMPLE, STATEMENT, BUNDLE.toString()],
  },
].map(({ run, ...target }) => ({
  ...target,
  cpuMsMax: CPU_MS_MAX,
  run: async (input) => await Promise.resolve(run(Buffer.from(input))),
}));
