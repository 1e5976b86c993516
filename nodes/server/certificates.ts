import type { CertificateJson } from "../../shared/api/cluster.ts";
import type { NodeConfig } from "../../shared/config/config.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { MutualTls } from "../http/request/forwarder.ts";
import type { HttpDeps } from "../http/server/server.ts";
import { CertificateFiles } from "../platform/tls/certificate-files.ts";
import { sharedNameWarning } from "../platform/tls/shared-name.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import type { TlsMaterial, TlsSource } from "../ports/tls.ts";
import { PeerTls } from "../rpc/tls/peer-tls.ts";
import { StartError } from "./start-error.ts";

export type Certificates = {
  readonly registry: TlsSource | undefined;
  readonly peer: PeerTls | undefined;
  /** Returns why clients would reject the registry's certificate now; `undefined` while it is valid. */
  readonly invalidReason: () => string | undefined;
  readonly list: () => readonly CertificateJson[];
  readonly close: () => void;
};

/** Loads the configured certificates, and watches their files until `close`. @throws {StartError} */
export async function openCertificates(config: NodeConfig, telemetry: Telemetry): Promise<Certificates> {
  const { node, tls, peers } = config;
  let registry: CertificateFiles | undefined;
  let peer: CertificateFiles | undefined;
  const close = (): void => {
    registry?.close();
    peer?.close();
  };
  try {
    if (tls !== undefined) registry = await CertificateFiles.open({ files: tls, listener: "registry", telemetry });
    if (peers?.tls !== undefined) {
      peer = await CertificateFiles.open({ files: peers.tls, listener: "peer", node, telemetry });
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
  const list: Certificates["list"] = () => [...(registry?.list() ?? []), ...(peer?.list() ?? [])];
  return { registry, list, peer: peer === undefined ? undefined : new PeerTls(peer, telemetry), invalidReason, close };
}

export function httpTlsOf(
  { registry, peer }: Certificates,
  isEvicted: MutualTls["isEvicted"],
): Pick<HttpDeps, "tls" | "mutualTls"> {
  if (peer === undefined) return { tls: registry };
  const connect: MutualTls["connect"] = (node, address) =>
    peer.connect({ address, protocol: "http/1.1", accepts: (certified) => certified === node });
  return { tls: registry, mutualTls: { connect, isEvicted } };
}
