import { resolve } from "node:path";
import type { CertificateJson } from "../../shared/api/cluster.ts";
import type { NodeConfig } from "../../shared/config/config.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { Workers } from "../cluster/runtime/worker.ts";
import type { MutualTls } from "../http/request/forwarder.ts";
import type { HttpDeps } from "../http/server/server.ts";
import { CertificateFiles } from "../platform/tls/certificate-files.ts";
import { isSignedBy } from "../platform/tls/chain.ts";
import type { TlsFiles } from "../platform/tls/check-material.ts";
import { joinTlsOf, openPki, readCa } from "../platform/tls/file-pki.ts";
import { expectCanSign, issueIfNeeded } from "../platform/tls/self-issue.ts";
import { sharedNameWarning } from "../platform/tls/shared-name.ts";
import { SHARED_NAME_CHECK_MS, SharedNameCheck } from "../platform/tls/shared-name-check.ts";
import type { Pki } from "../ports/pki.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import type { TlsMaterial, TlsSource } from "../ports/tls.ts";
import type { Dialer } from "../rpc/client/dialer.ts";
import { PeerTls } from "../rpc/tls/peer-tls.ts";
import { StartError } from "./start-error.ts";

export type Certificates = {
  readonly registry: TlsSource | undefined;
  readonly peer?: PeerTls;
  readonly peerFiles?: TlsSource;
  readonly pki?: Omit<Pki, "requestRenewal">;
  readonly joinTls?: HttpDeps["joinTls"];
  /** Returns why clients would reject the registry's certificate now; `undefined` while it is valid. */
  readonly invalidReason: () => string | undefined;
  /** The same for peers, and the certificate of `peers.tls`. */
  readonly peerInvalidReason: () => string | undefined;
  readonly list: () => readonly CertificateJson[];
  /** Adds to `list` what the shared name shows, from now on. */
  readonly watchSharedName: (workers: Pick<Workers, "every">) => void;
  readonly close: () => void;
};

/** Loads the configured certificates, and watches their files until `close`. @throws {StartError} */
export async function openCertificates(config: NodeConfig, telemetry: Telemetry): Promise<Certificates> {
  const { node, tls, peers } = config;
  let registry: CertificateFiles | undefined;
  let peer: CertificateFiles | undefined;
  let mutual: Pick<Certificates, "peer" | "peerFiles" | "pki" | "joinTls"> = {};
  const depsOf = (files: TlsFiles) => {
    const own = peers?.tls;
    const isRenewed =
      (own?.renew === true || own?.selfIssue === true) && resolve(files.certFile) === resolve(own.certFile);
    return { files, isRenewed, telemetry };
  };
  const close = (): void => {
    registry?.close();
    peer?.close();
  };
  try {
    if (tls !== undefined) registry = await CertificateFiles.open({ ...depsOf(tls), listener: "registry" });
    if (peers?.tls !== undefined) {
      if (peers.tls.selfIssue === true) await issueIfNeeded(node, peers.tls, await readCa(peers.tls));
      peer = await CertificateFiles.open({ ...depsOf(peers.tls), listener: "peer", node });
      const peerTls = new PeerTls(peer, telemetry);
      if (peers.tls.selfIssue === true) {
        closeOnDroppedCa(peer, peerTls);
        warnIfClientsTrustCa(registry, peer, telemetry);
      }
      const pki = await openPki(peers.tls, peer);
      const joinTls = peers.tls.caKeyFile === undefined ? undefined : joinTlsOf(peer);
      mutual = { peer: peerTls, peerFiles: peer, pki, joinTls };
    }
  } catch (cause) {
    close();
    throw unusableTlsError(cause);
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
  const { shared, watchSharedName } = sharedNameCheckOf(config, telemetry);
  const list: Certificates["list"] = () => [registry, peer, shared].flatMap((source) => source?.list() ?? []);
  return { registry, list, watchSharedName, ...mutual, invalidReason, peerInvalidReason, close };
}

/** Like `openCertificates`, but writes nothing: of a node that issues its own certificate, it checks the CA. */
export async function checkCertificates(config: NodeConfig, telemetry: Telemetry): Promise<void> {
  const { tls: files, ...peers } = config.peers ?? {};
  const issuesOwn = files?.selfIssue === true;
  (await openCertificates(issuesOwn ? { ...config, peers } : config, telemetry)).close();
  try {
    if (issuesOwn) expectCanSign(await readCa(files), files);
  } catch (cause) {
    throw unusableTlsError(cause);
  }
}

function unusableTlsError(cause: unknown): StartError {
  const hint = "check the files of `tls` and `peers.tls`; meridian cert --help shows how to create them";
  return new StartError({
    kind: "failed",
    what: `cannot set up TLS: ${messageOf(cause)}`,
    where: undefined,
    hint,
    cause,
  });
}

function sharedNameCheckOf({ advertise }: NodeConfig, telemetry: Telemetry) {
  const url = URL.parse(advertise.shared ?? "");
  const shared = url?.protocol === "https:" ? new SharedNameCheck({ url, telemetry }) : undefined;
  const watchSharedName: Certificates["watchSharedName"] = (workers) => {
    if (shared === undefined) return;
    workers.every(SHARED_NAME_CHECK_MS, {
      name: "shared-name-check",
      work: async (signal) => await shared.run(signal),
    });
  };
  return { shared, watchSharedName };
}

/** Whoever has stolen a CA's key would otherwise keep a connection after that CA is dropped. */
function closeOnDroppedCa(source: TlsSource, peerTls: PeerTls): void {
  source.onChange(({ ca = "" }) => peerTls.closeConnections(({ pem }) => !isSignedBy(pem, ca)));
}

function warnIfClientsTrustCa(registry: TlsSource | undefined, peer: TlsSource, telemetry: Telemetry): void {
  if (registry === undefined || !isSignedBy(registry.current().cert, peer.current().ca ?? "")) return;
  const warning = "clients trust the CA of peers.tls, so any node can impersonate any server to them; replace that CA";
  telemetry.log("warn", "configuration warning", { warning });
}

export function httpTlsOf(
  { registry, peer, joinTls }: Certificates,
  dialer: Dialer,
  isEvicted: MutualTls["isEvicted"],
): Pick<HttpDeps, "tls" | "mutualTls" | "joinTls"> {
  if (peer === undefined) return { tls: registry };
  const connect: MutualTls["connect"] = async (node, address, signal) =>
    await dialer.connectTls({ address, node, protocol: "http/1.1" }, signal);
  return { tls: registry, joinTls, mutualTls: { connect, isEvicted } };
}
