import { resolve } from "node:path";
import type { CertificateJson } from "../../shared/api/cluster.ts";
import type { NodeConfig } from "../../shared/config/config.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { MutualTls } from "../http/request/forwarder.ts";
import type { HttpDeps } from "../http/server/server.ts";
import { CertificateFiles } from "../platform/tls/certificate-files.ts";
import type { TlsFiles } from "../platform/tls/check-material.ts";
import { joinTlsOf, openPki } from "../platform/tls/file-pki.ts";
import { sharedNameWarning } from "../platform/tls/shared-name.ts";
import type { Pki } from "../ports/pki.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import type { TlsMaterial, TlsSource } from "../ports/tls.ts";
import { PeerTls } from "../rpc/tls/peer-tls.ts";
import { renewalClient } from "../rpc/tls/renewal-protocol.ts";
import { StartError } from "./start-error.ts";

export type Certificates = {
  readonly registry: TlsSource | undefined;
  readonly peer?: PeerTls;
  readonly pki?: Pki;
  readonly joinTls?: HttpDeps["joinTls"];
  /** Returns why clients would reject the registry's certificate now; `undefined` while it is valid. */
  readonly invalidReason: () => string | undefined;
  /** The same for peers, and the certificate of `peers.tls`. */
  readonly peerInvalidReason: () => string | undefined;
  readonly list: () => readonly CertificateJson[];
  readonly close: () => void;
};

/** Loads the configured certificates, and watches their files until `close`. @throws {StartError} */
export async function openCertificates(config: NodeConfig, telemetry: Telemetry): Promise<Certificates> {
  const { node, tls, peers } = config;
  let registry: CertificateFiles | undefined;
  let peer: CertificateFiles | undefined;
  let mutual: Pick<Certificates, "peer" | "pki" | "joinTls"> = {};
  const depsOf = (files: TlsFiles) => {
    const isRenewed = peers?.tls?.renew === true && resolve(files.certFile) === resolve(peers.tls.certFile);
    return { files, isRenewed, telemetry };
  };
  const close = (): void => {
    registry?.close();
    peer?.close();
  };
  try {
    if (tls !== undefined) registry = await CertificateFiles.open({ ...depsOf(tls), listener: "registry" });
    if (peers?.tls !== undefined) {
      peer = await CertificateFiles.open({ ...depsOf(peers.tls), listener: "peer", node });
      const peerTls = new PeerTls(peer, telemetry);
      const pki = { ...(await openPki(peers.tls, peer)), requestRenewal: renewalClient(peerTls) };
      mutual = { peer: peerTls, pki, joinTls: peers.tls.caKeyFile === undefined ? undefined : joinTlsOf(peer) };
    }
  } catch (cause) {
    close();
    const hint = "check the files of `tls` and `peers.tls`; meridian cert --help shows how to create them";
    throw new StartError({
      kind: "failed",
      what: `cannot set up TLS: ${messageOf(cause)}`,
      where: undefined,
      hint,
      cause,
    });
  }
  const checkSharedName = ({ cert }: TlsMaterial): void => {
    const warning = sharedNameWarning(config, cert);
    if (warning !== undefined) telemetry.log("warn", "configuration warning", { warning });
  };
  if (registry !== undefined) checkSharedName(registry.current());
  registry?.onChange(checkSharedName);
  const invalidReason = (): string | undefined => {
    const problem = registry?.whyInvalid();
    return problem === undefined ? undefined : `its certificate ${problem}`;
  };
  const peerInvalidReason = (): string | undefined => {
    const problem = peer?.whyInvalid();
    return problem === undefined ? undefined : `its peer certificate ${problem}, so members refuse new connections`;
  };
  const list: Certificates["list"] = () => [...(registry?.list() ?? []), ...(peer?.list() ?? [])];
  return { registry, list, ...mutual, invalidReason, peerInvalidReason, close };
}

export function httpTlsOf(
  { registry, peer, joinTls }: Certificates,
  isEvicted: MutualTls["isEvicted"],
): Pick<HttpDeps, "tls" | "mutualTls" | "joinTls"> {
  if (peer === undefined) return { tls: registry };
  const connect: MutualTls["connect"] = (node, address) =>
    peer.connect({ address, protocol: "http/1.1", accepts: (certified) => certified === node });
  return { tls: registry, joinTls, mutualTls: { connect, isEvicted } };
}
