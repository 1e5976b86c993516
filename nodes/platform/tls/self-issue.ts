/** Creates the key and certificate of a node with `peers.tls.selfIssue`. The files need not survive a restart. */
import { X509Certificate } from "node:crypto";
import { mkdir } from "node:fs/promises";
import { basename, dirname } from "node:path";

import { writeAtomically } from "../files/directories.ts";
import { readMaterial } from "./certificate-files.ts";
import { checkMaterial, type TlsFiles } from "./check-material.ts";

const LIFETIME_DAYS = 365;

type Signer = { readonly cert: string; readonly key: string; readonly expires: Date };

/**
 * Returns whether it wrote new files, which it does unless they hold a valid certificate from `signer`. The key is new
 * too: the old one may have been stolen together with the old CA. @throws when `signer` cannot sign.
 */
export async function issueIfNeeded(node: string, files: Required<TlsFiles>, signer: Signer): Promise<boolean> {
  expectCanSign(signer, files);
  if (await hasCertificateFrom(signer, node, files).catch(() => false)) return false;
  const { issueNodeCertificate } = await import("./ca.ts");
  const { cert, key } = await issueNodeCertificate(signer, { node, hosts: [], days: LIFETIME_DAYS });
  // A crash between the two leaves a mismatched pair, which the next start replaces.
  await write(files.keyFile, key);
  await write(files.certFile, cert);
  return true;
}

export function expectCanSign({ expires }: Signer, { caFile }: Required<TlsFiles>): void {
  if (expires.getTime() < Date.now()) throw new Error(`the CA in ${caFile} has expired at ${expires.toISOString()}`);
}

async function hasCertificateFrom(signer: Signer, node: string, files: Required<TlsFiles>): Promise<boolean> {
  const { leaf } = checkMaterial(await readMaterial(files), files, node);
  const [certificate, ca] = [new X509Certificate(leaf.pem), new X509Certificate(signer.cert)];
  return leaf.expiryMs > Date.now() && certificate.checkIssued(ca) && certificate.verify(ca.publicKey);
}

async function write(path: string, text: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await writeAtomically(dirname(path), basename(path), text);
}
