/** The `Pki` port on the files of `peers.tls`. `ca.ts` is imported on first use, because its library is slow to load. */
import { X509Certificate } from "node:crypto";
import { chmod, realpath, stat } from "node:fs/promises";
import { BlockList, connect } from "node:net";
import { basename, dirname } from "node:path";

import { caFingerprintOf } from "../../../shared/cluster/invitation-token.ts";
import { lifetimeMsOf } from "../../../shared/cluster/node-certificate.ts";
import type { HostPort } from "../../../shared/host-port.ts";
import { invariant } from "../../../shared/invariant.ts";
import { withLinkLocal } from "../../../shared/link-local.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Pki } from "../../ports/pki.ts";
import type { TlsMaterial, TlsSource } from "../../ports/tls.ts";
import { writeAtomically } from "../files/directories.ts";
import { readPemFile } from "../files/secret-file.ts";
import { type CertificateFiles, readMaterial } from "./certificate-files.ts";
import { latestIssuer, parseCertificates } from "./chain.ts";
import { checkMaterial, parsePrivateKey, type TlsFiles } from "./check-material.ts";
import { issueIfNeeded } from "./self-issue.ts";
import { isValidForHost } from "./shared-name.ts";

const DIAL_TIMEOUT_MS = 5_000;

export type PkiFiles = Required<TlsFiles> & { readonly caKeyFile?: string; readonly renew?: boolean };
type Signer = Required<TlsMaterial> & { readonly expires: Date };

/** @throws when `caKeyFile` holds something else than the CA's key, or a renewal would overwrite more than the certificate. */
export async function openPki(files: PkiFiles, source: CertificateFiles): Promise<Omit<Pki, "requestRenewal">> {
  // Serving needs no CA key, so a lost file is only reported, through `caKeyProblem`.
  const caKey = files.caKeyFile === undefined ? undefined : await readPemFile(files.caKeyFile).catch(() => undefined);
  if (caKey !== undefined) await readCa(files);
  if (files.renew === true) expectOwnFile(source.current(), files);
  return {
    ownCertificate: () => source.leaf(),
    caFingerprint: () => caFingerprintOf(trustAnchorOf(source.current()).raw),
    trustedCas: () => parseCertificates(source.current().ca ?? "", files.caFile).join(""),
    caKeyProblem: async () => await readCa(files).then(() => undefined, messageOf),
    isValidForHost: (pem, host) => isValidForHost(pem, "the certificate", host),
    verifyCsr: async (csr) => await (await import("./ca.ts")).verifyCsr(csr),
    sign: async (request, lifetimeMs) => {
      const [signer, { signNodeCertificate }] = [await readCa(files), await import("./ca.ts")];
      const { cert } = await signNodeCertificate(signer, request, lifetimeMs);
      return { certificate: cert, ca: signer.ca, caKey: signer.key };
    },
    reissue: async (node, old, sharedHost) => {
      const [signer, { signNodeCertificate, hostsOf }] = [await readCa(files), await import("./ca.ts")];
      const addsName = sharedHost !== undefined && !isValidForHost(old.pem, "the certificate", sharedHost);
      if (!addsName && signer.expires.getTime() <= old.expiryMs) {
        throw new Error(`the CA expires at ${signer.expires.toISOString()}`);
      }
      const hosts = addsName ? [...hostsOf(old.pem), sharedHost] : hostsOf(old.pem);
      const publicKey = new X509Certificate(old.pem).publicKey.export({ type: "spki", format: "der" });
      return (await signNodeCertificate(signer, { node, hosts, publicKey }, lifetimeMsOf(old))).cert;
    },
    install: async (cert) => {
      // Checked against the files, not the loaded copy: an operator may just have replaced the key.
      const material = await readMaterial(files);
      expectOwnFile(material, files);
      checkMaterial({ ...material, cert }, { ...files, certFile: "the new certificate" }, source.leaf().node);
      const { validFromDate } = new X509Certificate(cert);
      if (validFromDate.getTime() > Date.now()) {
        throw new Error("the new certificate is not valid yet: check the clocks");
      }
      const path = await realpath(files.certFile);
      const { mode } = await stat(path);
      await writeAtomically(dirname(path), basename(path), cert);
      await chmod(path, mode);
      await source.reload();
    },
    issueOwnIfNeeded: async (node) => {
      if (await issueIfNeeded(node, files, await readCa(files))) await source.reload();
    },
    dialBack,
  };
}

/** Returns the certificate for joiners: the peer certificate, followed by its CA. */
export function joinTlsOf(source: CertificateFiles): TlsSource {
  const current = (): TlsMaterial => {
    const material = source.current();
    return { key: material.key, cert: material.cert + trustAnchorOf(material).toString() };
  };
  return { current, onChange: (listener) => source.onChange(() => listener(current())) };
}

function trustAnchorOf({ cert, ca = "" }: TlsMaterial): X509Certificate {
  const anchors = parseCertificates(ca, "caFile");
  const [anchor] = parseCertificates(cert, "certFile").flatMap((one) => latestIssuer(one, anchors) ?? []);
  invariant(anchor !== undefined, "a loaded peer certificate chains to a CA in caFile");
  return anchor;
}

export async function readCa({ caFile, caKeyFile }: PkiFiles): Promise<Signer> {
  if (caKeyFile === undefined) throw new Error("it does not have the CA's key");
  return signerOf(await readPemFile(caFile), await readPemFile(caKeyFile), caFile, caKeyFile);
}

/** Returns as `cert` the longest-lived certificate of `key` in `ca`. @throws with a message that names the files. */
export function signerOf(ca: string, key: string, caFile: string, caKeyFile: string): Signer {
  const [signer] = parseCertificates(ca, caFile)
    .filter((one) => one.checkPrivateKey(parsePrivateKey(key, caKeyFile)))
    .toSorted((left, right) => right.validToDate.getTime() - left.validToDate.getTime());
  if (signer === undefined) throw new Error(`${caKeyFile} is not the key of a CA in ${caFile}`);
  return { cert: signer.toString(), key, ca, expires: signer.validToDate };
}

function expectOwnFile({ cert, ca }: TlsMaterial, { certFile }: PkiFiles): void {
  if (cert !== ca && !cert.includes("PRIVATE KEY")) return;
  throw new Error(`renew would overwrite the key or the CA in ${certFile}; give the certificate a file of its own`);
}

async function dialBack(address: HostPort, nonce: string): Promise<string | undefined> {
  const blockList = withLinkLocal(new BlockList());
  const signal = AbortSignal.timeout(DIAL_TIMEOUT_MS);
  let received = "";
  try {
    for await (const chunk of connect({ ...address, blockList, signal })) {
      received += String(chunk);
      if (received.length >= nonce.length) break;
    }
  } catch (cause) {
    if (signal.aborted) return `no answer within ${DIAL_TIMEOUT_MS / 1000} s`;
    return messageOf(cause instanceof AggregateError ? cause.errors[0] : cause);
  }
  return received.startsWith(nonce) ? undefined : "another program or machine answers there";
}
