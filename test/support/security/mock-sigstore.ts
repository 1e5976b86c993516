/**
 * A private Sigstore from the parts of @sigstore/mock, and signatures by it in cosign's two formats.
 *
 * The package's main file is avoided, because it loads nock, which intercepts the requests of the whole process. Its
 * @peculiar/x509 is overridden in package.json, because two versions would share one registry of algorithms.
 */
import { generateKeyPairSync, hash, type KeyObject, sign, X509Certificate } from "node:crypto";
import { type CA, initializeCA, initializeCTLog } from "@sigstore/mock/dist/fulcio/index.js";
import { initializeTLog, type TLog } from "@sigstore/mock/dist/rekor/index.js";
import { initializeTSA, type TSA } from "@sigstore/mock/dist/timestamp/index.js";
import type { SignerIdentity } from "../../../shared/security/signers.ts";
import { validated } from "../../../shared/yaml/fields.ts";
import { config, content, descriptorOf, EMPTY, image } from "../fixtures/oci-fixtures.ts";
import type { Pushable } from "./trivy-data.ts";

export const RELEASE: SignerIdentity = {
  issuer: "https://token.actions.example.com",
  identity: "https://git.example.com/acme/app/.github/workflows/release.yml@refs/heads/main",
  repository: "https://git.example.com/acme/app",
};
export const FORMATS = ["bundle", "tag"] as const;

const BUNDLE = "application/vnd.dev.sigstore.bundle.v0.3+json";
const IN_TOTO = "application/vnd.in-toto+json";
const ISSUER_OID = "1.3.6.1.4.1.57264.1.8";
/** Fulcio writes both, and cosign reads this one in the older format. */
const FORMER_ISSUER_OID = "1.3.6.1.4.1.57264.1.1";
const REPOSITORY_OID = "1.3.6.1.4.1.57264.1.12";
const SHA256_OID = "2.16.840.1.101.3.4.2.1";
const VALID_FOR = { start: "2020-01-01T00:00:00Z" };

export type Format = (typeof FORMATS)[number];

type Options = {
  /** How long after now the log and the timestamp authority see a signature. A certificate lasts ten minutes. */
  readonly delayMs?: number;
  readonly hasCertificateLog?: boolean;
};

type Signing = Partial<SignerIdentity> & {
  /** `none` leaves the entry out; `other` is the entry of another signature; `proof` has no signed time. */
  readonly logEntry?: "none" | "other" | "proof";
  /** For a bundle. */
  readonly hasTimestamp?: boolean;
  /** The milliseconds of the timestamp. By default it has whole seconds, as those of Sigstore's own authority. */
  readonly timestampMs?: number;
  readonly predicateType?: string;
};

type LogEntry = {
  readonly body: string;
  readonly integratedTime: number;
  readonly logID: string;
  readonly logIndex: number;
  readonly verification: {
    readonly signedEntryTimestamp: string;
    readonly inclusionProof: { readonly rootHash: string; readonly checkpoint: string };
  };
};

type Parts = {
  readonly ca: CA;
  readonly log: TLog;
  readonly tsa: TSA;
  /** What `tsa` takes for the present time. */
  readonly tsaClock: Date;
  readonly delayMs: number;
  readonly certificateLogKey: Buffer | undefined;
};

export class MockSigstore {
  readonly trustedRoot;
  readonly #parts: Parts;

  private constructor(parts: Parts) {
    const { ca, log, tsa, certificateLogKey } = parts;
    this.#parts = parts;
    this.trustedRoot = {
      mediaType: "application/vnd.dev.sigstore.trustedroot+json;version=0.1",
      certificateAuthorities: [authorityOf(ca.rootCertificate)],
      tlogs: [logOf(log.publicKey)],
      ctlogs: certificateLogKey === undefined ? [] : [logOf(certificateLogKey)],
      timestampAuthorities: [authorityOf(tsa.intCertificate, tsa.rootCertificate)],
    };
  }

  static async create({ delayMs = 0, hasCertificateLog = true }: Options = {}): Promise<MockSigstore> {
    const later = delayMs === 0 ? undefined : new Date(Date.now() + delayMs);
    const certificateLog = hasCertificateLog ? await initializeCTLog(newKeys()) : undefined;
    const tsaClock = new Date();
    return new MockSigstore({
      ca: await initializeCA(newKeys(), certificateLog),
      // Not the name in the root, as with a Rekor that calls itself by its machine's name.
      log: await initializeTLog("http://rekor-0", newKeys(), later),
      tsa: await initializeTSA(newKeys(), tsaClock),
      tsaClock,
      delayMs,
      certificateLogKey: certificateLog && bytesOf(certificateLog.publicKey),
    });
  }

  /** Returns the chain in PEM, the new certificate first. */
  async certify(
    key: KeyObject,
    { issuer, identity, repository = "" }: SignerIdentity,
  ): Promise<readonly [string, string]> {
    const { ca } = this.#parts;
    const leaf = await ca.issueCertificate({
      publicKey: key.export({ type: "spki", format: "der" }),
      subjectAltName: identity,
      extensions: [
        { oid: FORMER_ISSUER_OID, value: issuer, legacy: true },
        { oid: ISSUER_OID, value: issuer },
        ...(repository === "" ? [] : [{ oid: REPOSITORY_OID, value: repository }]),
      ],
    });
    return [new X509Certificate(bytesOf(leaf)).toString(), new X509Certificate(bytesOf(ca.rootCertificate)).toString()];
  }

  async log(body: object): Promise<LogEntry> {
    const entries: Record<string, LogEntry> = JSON.parse(JSON.stringify(await this.#parts.log.log(body)));
    return validated(Object.values(entries)[0]);
  }

  /** The result belongs under `signatureTag(digest)`, where a bundle is found too. */
  async sign(digest: string, format: Format, signing: Signing = {}): Promise<Pushable> {
    const { publicKey, privateKey } = newKeys();
    const [certificate] = await this.certify(publicKey, { ...RELEASE, ...signing });
    const signer = { certificate, sign: (bytes: Buffer) => sign("sha256", bytes, privateKey).toString("base64") };
    return format === "tag" ? await this.#simple(digest, signer, signing) : await this.#bundle(digest, signer, signing);
  }

  async #simple(digest: string, signer: EphemeralSigner, { logEntry }: Signing): Promise<Pushable> {
    const claim = JSON.stringify({ critical: { image: { "docker-manifest-digest": digest } } });
    const payload = content(claim, "application/vnd.dev.cosign.simplesigning.v1+json");
    const signature = signer.sign(payload.bytes);
    const logged = logEntry === "other" ? signer.sign(payload.bytes) : signature;
    const { verification, ...Payload } = await this.log({
      apiVersion: "0.0.1",
      kind: "hashedrekord",
      spec: {
        data: { hash: hashOf(payload.bytes) },
        signature: { content: logged, publicKey: { content: btoa(signer.certificate) } },
      },
    });
    const entry = JSON.stringify({ SignedEntryTimestamp: verification.signedEntryTimestamp, Payload });
    const annotations = {
      "dev.cosignproject.cosign/signature": signature,
      "dev.sigstore.cosign/certificate": signer.certificate,
      ...(logEntry === "none" ? {} : { "dev.sigstore.cosign/bundle": entry }),
    };
    const layers = [{ ...descriptorOf(payload), annotations }];
    return [image({ config: config(digest), layers }), [config(digest), payload]];
  }

  async #bundle(digest: string, signer: EphemeralSigner, signing: Signing): Promise<Pushable> {
    const { logEntry, hasTimestamp = false, predicateType = "https://sigstore.dev/cosign/sign/v1" } = signing;
    const subject = [{ digest: { sha256: digest.slice("sha256:".length) } }];
    const statement = JSON.stringify({
      _type: "https://in-toto.io/Statement/v1",
      subject,
      predicateType,
      predicate: {},
    });
    const message = Buffer.from(`DSSEv1 ${IN_TOTO.length} ${IN_TOTO} ${statement.length} ${statement}`);
    const sig = signer.sign(message);
    const dsseEnvelope = { payloadType: IN_TOTO, payload: btoa(statement), signatures: [{ sig }] };
    const logged =
      logEntry === "other" ? { ...dsseEnvelope, signatures: [{ sig: signer.sign(message) }] } : dsseEnvelope;
    const entry = await this.log(dsseEntryOf(JSON.stringify(logged), btoa(signer.certificate)));
    const verificationMaterial = {
      certificate: { rawBytes: new X509Certificate(signer.certificate).raw.toString("base64") },
      tlogEntries: logEntry === "none" ? [] : [bundled(entry, logEntry !== "proof")],
      timestampVerificationData: { rfc3161Timestamps: hasTimestamp ? [await this.#timestamp(sig, signing)] : [] },
    };
    const bundle = content(JSON.stringify({ mediaType: BUNDLE, verificationMaterial, dsseEnvelope }), BUNDLE);
    return [image({ layers: [bundle], fields: { artifactType: BUNDLE } }), [EMPTY, bundle]];
  }

  async #timestamp(signature: string, { timestampMs = 0 }: Signing): Promise<object> {
    const { tsa, tsaClock, delayMs } = this.#parts;
    tsaClock.setTime(Date.now() + delayMs);
    tsaClock.setMilliseconds(timestampMs);
    const artifactHash = hash("sha256", Buffer.from(signature, "base64"), "buffer");
    const request = { artifactHash, hashAlgorithmOID: SHA256_OID, nonce: 1, policyOID: "1.2.3" };
    return { signedTimestamp: bytesOf(await tsa.timestamp(request)).toString("base64") };
  }
}

type EphemeralSigner = { readonly certificate: string; readonly sign: (bytes: Buffer) => string };

/** What Rekor stores of an envelope. The mock stores whatever it is given. */
export function dsseEntryOf(envelope: string, verifier: string): object {
  const { payload, signatures }: { payload: string; signatures: { sig: string }[] } = JSON.parse(envelope);
  const spec = {
    envelopeHash: hashOf(Buffer.from(envelope)),
    payloadHash: hashOf(Buffer.from(payload, "base64")),
    signatures: signatures.map(({ sig }) => ({ signature: sig, verifier })),
  };
  return { apiVersion: "0.0.1", kind: "dsse", spec };
}

function bundled({ body, integratedTime, logID, logIndex, verification }: LogEntry, hasPromise: boolean): object {
  const { signedEntryTimestamp, inclusionProof } = verification;
  return {
    logIndex: String(logIndex),
    logId: { keyId: Buffer.from(logID, "hex").toString("base64") },
    kindVersion: { kind: "dsse", version: "0.0.1" },
    integratedTime: String(integratedTime),
    ...(hasPromise ? { inclusionPromise: { signedEntryTimestamp } } : {}),
    inclusionProof: {
      treeSize: "1",
      rootHash: Buffer.from(inclusionProof.rootHash, "hex").toString("base64"),
      checkpoint: { envelope: inclusionProof.checkpoint },
    },
    canonicalizedBody: body,
  };
}

function authorityOf(...chain: readonly ArrayBufferView[]) {
  const certificates = chain.map((der) => ({ rawBytes: bytesOf(der).toString("base64") }));
  return { uri: "http://127.0.0.1", certChain: { certificates }, validFor: VALID_FOR };
}

function logOf(key: Buffer) {
  return {
    baseUrl: "http://127.0.0.1",
    hashAlgorithm: "SHA2_256",
    publicKey: { rawBytes: key.toString("base64"), keyDetails: "PKIX_ECDSA_P256_SHA_256", validFor: VALID_FOR },
    logId: { keyId: hash("sha256", key, "base64") },
  };
}

function newKeys() {
  return generateKeyPairSync("ec", { namedCurve: "P-256" });
}

function hashOf(bytes: Buffer): object {
  return { algorithm: "sha256", value: hash("sha256", bytes) };
}

function bytesOf({ buffer, byteOffset, byteLength }: ArrayBufferView): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength);
}
