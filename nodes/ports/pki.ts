import type { NodeId } from "../../shared/cluster/identity.ts";
import type { NodeCertificate } from "../../shared/cluster/node-certificate.ts";
import type { HostPort } from "../../shared/host-port.ts";

/** `publicKey` is a SubjectPublicKeyInfo in DER. */
export type CertificateRequest = {
  readonly node: string;
  readonly hosts: readonly string[];
  readonly publicKey: Buffer;
};

/** The files of `peers.tls`, and the cryptography and connections for issuing certificates. All text is PEM. */
export type Pki = {
  readonly ownCertificate: () => NodeCertificate;
  /** Of the CA that a joiner sees after this node's certificate. */
  readonly caFingerprint: () => string;
  /** The certificates in `caFile`, and nothing else of that file. */
  readonly trustedCas: () => string;
  /** Returns why the CA's key cannot be used; `undefined` if it can. */
  readonly caKeyProblem: () => Promise<string | undefined>;
  readonly isValidForHost: (certificate: string, host: string) => boolean;
  readonly verifyCsr: (csr: string) => Promise<CertificateRequest>;
  /** @throws without a usable CA key, as does `reissue`. */
  readonly sign: (
    request: CertificateRequest,
    lifetimeMs: number,
  ) => Promise<{ readonly certificate: string; readonly ca: string; readonly caKey: string }>;
  /** Returns a new certificate with the same key, names and lifetime, which also covers `sharedHost`. */
  readonly reissue: (node: NodeId, certificate: NodeCertificate, sharedHost?: string) => Promise<string>;
  /** Has `issuer` reissue this node's certificate. @throws the reason of a refusal, such as `KeyRevokedError`. */
  readonly requestRenewal: (issuer: NodeId, address: string, signal: AbortSignal) => Promise<string>;
  /** Validates this node's new certificate, replaces the file atomically, and loads it. */
  readonly install: (certificate: string) => Promise<void>;
  /** Replaces the node's key and certificate, unless the CA's key has signed a certificate that is still valid. */
  readonly issueOwnIfNeeded: (node: string) => Promise<void>;
  /** Returns why a TCP connection to `address` does not yield `nonce`; `undefined` if it does. Sends nothing. */
  readonly dialBack: (address: HostPort, nonce: string) => Promise<string | undefined>;
};
