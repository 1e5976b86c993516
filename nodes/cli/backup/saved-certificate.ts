/** Compares the peer certificate and the CAs of a saved directory with what a snapshot knows of them. */
import { X509Certificate } from "node:crypto";
import { SIGNING_KEY_NAME, SIGNING_KEYS } from "../../../shared/auth/account.ts";
import { MEMBER_KEYS } from "../../../shared/auth/enrollment.ts";
import { exclusionsOf } from "../../../shared/auth/key-exclusions.ts";
import { isKeyRevoked, keyNameOf, keyTimesOf, newestKeyMsOf } from "../../../shared/auth/key-revocation.ts";
import { describeCertificate, type NodeCertificate } from "../../../shared/cluster/node-certificate.ts";
import { readPemFile } from "../../platform/files/secret-file.ts";
import { hostsOf } from "../../platform/tls/ca.ts";
import { type Chain, latestIssuer, leafFirst, parseCertificates } from "../../platform/tls/chain.ts";
import type { PkiFiles } from "../../platform/tls/file-pki.ts";
import type { OpenSnapshot } from "./backup-directory.ts";

export type SavedCertificate = {
  readonly certificate: NodeCertificate;
  /** When the newest key of its node was certified. */
  readonly newestKeyMs: number;
  readonly isRevoked: boolean;
  readonly isCaReplaced: boolean;
  /** Names that the node got after the directory was saved. */
  readonly addedHosts: readonly string[];
};

type Trust = { readonly leaf: X509Certificate; readonly cas: Chain };

/** @throws when the files cannot be read. */
export async function checkSavedCertificate(
  { certFile, caFile }: PkiFiles,
  snapshot: OpenSnapshot,
): Promise<SavedCertificate> {
  const [leaf] = leafFirst(parseCertificates(await readPemFile(certFile), certFile));
  const cas = parseCertificates(await readPemFile(caFile), caFile);
  const certificate = describeCertificate(leaf);
  const saved = { certificate, ...(await checkKey(certificate, snapshot)), isCaReplaced: false, addedHosts: [] };
  const { node, peerTls } = snapshot.source;
  if (peerTls === undefined) return saved;

  const usedLeaf = new X509Certificate(peerTls.certificate);
  const used = { leaf: usedLeaf, cas: parseCertificates(peerTls.ca, "the snapshot's CA") };
  const isNewerThanSnapshot = !saved.isRevoked && certificate.issuedMs > describeCertificate(usedLeaf).issuedMs;
  if (isNewerThanSnapshot) return saved;

  const usedHosts = node === certificate.node ? hostsOf(peerTls.certificate) : [];
  const addedHosts = [...new Set(usedHosts).difference(new Set(hostsOf(certificate.pem)))];
  return { ...saved, isCaReplaced: isCaReplaced({ leaf, cas }, used), addedHosts };
}

async function checkKey(
  key: NodeCertificate,
  { images, source }: OpenSnapshot,
): Promise<Pick<SavedCertificate, "newestKeyMs" | "isRevoked">> {
  const records = await Array.fromAsync(images.reader.documents(MEMBER_KEYS));
  const { versions } = await images.reader.document(SIGNING_KEYS, SIGNING_KEY_NAME);
  let times = keyTimesOf(key.node, records, exclusionsOf(versions.map(({ value }) => value)));
  // The key that was in use may have no record yet.
  if (source.peerTls !== undefined && source.node === key.node) {
    const used = describeCertificate(new X509Certificate(source.peerTls.certificate));
    times = { [keyNameOf(used)]: used.issuedMs, ...times };
  }
  return { newestKeyMs: newestKeyMsOf(times), isRevoked: isKeyRevoked(key, times) };
}

/** A directory that was saved in the middle of a replacement trusts both CAs, and would bring the old one back. */
function isCaReplaced(saved: Trust, used: Trust): boolean {
  if (latestIssuer(saved.leaf, saved.cas) !== latestIssuer(used.leaf, saved.cas)) return true;
  const untrusted = saved.cas.filter((ca) => !used.cas.some(({ publicKey }) => publicKey.equals(ca.publicKey)));
  return untrusted.some((ca) => used.cas.some(({ validFromDate }) => validFromDate > ca.validFromDate));
}
