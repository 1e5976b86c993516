/**
 * Brings the key and certificate of a saved directory up to date with a backup, for a node with `peers.tls.renew`.
 *
 * The directory may be years older than the backup, which then knows a newer key of the node, so that every peer would
 * refuse the saved one. That key may have been replaced because it leaked. So it stays revoked, and the CA's key
 * certifies a new one. A replaced CA may have leaked too, and only the newer directory has its successor.
 */
import { createPublicKey } from "node:crypto";
import { type FileHandle, stat } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { lifetimeMsOf } from "../../../shared/cluster/node-certificate.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { writeAtomically } from "../../platform/files/directories.ts";
import { createKey, hostsOf, signNodeCertificate } from "../../platform/tls/ca.ts";
import { type PkiFiles, readCa } from "../../platform/tls/file-pki.ts";
import type { TlsMaterial } from "../../ports/tls.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import type { OpenSnapshot } from "./backup-directory.ts";
import { checkSavedCertificate, type SavedCertificate } from "./saved-certificate.ts";

/** A certificate's time of issue is in whole seconds. */
const SECOND_MS = 1_000;

/** Returns warnings for the operator. Can be repeated after a crash. @throws {CliError} */
export async function restoreCertificate(
  { node, peers }: Pick<NodeConfig, "node" | "peers">,
  snapshot: OpenSnapshot,
): Promise<readonly string[]> {
  const files = peers?.tls;
  if (files?.renew !== true) return [];
  const saved = await checkSavedCertificate(files, snapshot).catch(messageOf);
  if (typeof saved === "string") return [`cannot compare the certificate of ${node} with the backup: ${saved}`];
  if (saved.isCaReplaced) {
    const what = "the cluster's CA has been replaced since this file was saved";
    const hint = "put the newer directory in place, which was saved after the CA was replaced, and repeat the command";
    throw new CliError({ exitCode: EXIT.conflict, what, where: files.caFile, hint });
  }

  const { certificate, isRevoked, addedHosts } = saved;
  const warnings: string[] = [];
  if (addedHosts.length > 0) {
    warnings.push(`${node} later got the name ${addedHosts.join(", ")}: check advertise in the saved configuration`);
  }
  const isUsable = !isRevoked && certificate.expiryMs > Date.now();
  if (isUsable && addedHosts.length === 0) return warnings;

  const ca = await readCa(files).catch(messageOf);
  if (typeof ca === "string") {
    if (isUsable) return warnings;
    const problem = isRevoked ? "key was revoked" : "certificate has expired";
    const remedy = `run meridian members invite ${node} --replace and join again, which keeps the data`;
    return [...warnings, `the saved ${problem}, and ${node} cannot replace it (${ca}); ${remedy}`];
  }

  await reissue(node, saved, ca, files);
  if (!isRevoked) return warnings;
  warnings.push(`the saved key had been replaced, so ${node} has a new key; save ${dirname(files.keyFile)} again`);
  if (snapshot.source.peerTls === undefined) {
    warnings.push(
      "this backup does not name its CA: if the CA was replaced too, restore with the newer directory instead",
    );
  }
  return warnings;
}

async function reissue(node: string, saved: SavedCertificate, ca: TlsMaterial, files: PkiFiles): Promise<void> {
  const { certificate, isRevoked, newestKeyMs, addedHosts } = saved;
  if (isRevoked) await awaitSecondAfter(newestKeyMs);
  const key = isRevoked ? createKey() : undefined;
  const publicKey = createPublicKey(key ?? certificate.pem).export({ type: "spki", format: "der" });
  const request = { node, hosts: [...hostsOf(certificate.pem), ...addedHosts], publicKey };
  const { cert } = await signNodeCertificate(ca, request, lifetimeMsOf(certificate)).catch((cause: unknown) => {
    const what = `cannot sign with this CA: ${messageOf(cause)}`;
    const hint = "put a newer directory in place, or replace the CA in this one";
    throw new CliError({ exitCode: EXIT.conflict, what, where: files.caFile, hint, cause });
  });
  // The certificate goes last: while the old one is there, a repeated run replaces both files.
  if (key !== undefined) await replaceContents(files.keyFile, key);
  await replaceContents(files.certFile, cert);
}

/** Only the newest key of a node is valid, so the new one must be certified later than all others. */
async function awaitSecondAfter(timeMs: number): Promise<void> {
  if (timeMs > Date.now()) {
    const what = `the backup has a key from ${new Date(timeMs).toISOString()}, which is in the future`;
    throw new CliError({ exitCode: EXIT.conflict, what, hint: "correct this machine's clock" });
  }
  if (Date.now() - timeMs < SECOND_MS) await delay(SECOND_MS);
}

/** Atomic, and keeps the owner and mode, so that the service can still read the file. */
async function replaceContents(path: string, text: string): Promise<void> {
  try {
    const { uid, gid, mode } = await stat(path);
    const prepare = async (file: FileHandle): Promise<void> => {
      if (process.getuid?.() === 0) await file.chown(uid, gid);
      await file.chmod(mode & 0o666);
    };
    await writeAtomically(dirname(path), basename(path), text, { prepare });
  } catch (cause) {
    const what = `the file is outdated, and cannot be replaced: ${messageOf(cause)}`;
    const hint = "restore as a user who may write there; for a service, as root with --systemd";
    throw new CliError({ exitCode: EXIT.failed, what, where: path, hint, cause });
  }
}
