/** Sets up a connection from a command's options and environment. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:tls";
import type { JsonObject } from "../../../shared/encoding/json.ts";
import { hostnameOf, isLoopbackHost } from "../../../shared/host-port.ts";
import { decodePem } from "../../platform/files/secret-file.ts";
import type { FindNamespace } from "../../platform/registry-client/auth/authenticator.ts";
import type { Credentials } from "../../platform/registry-client/auth/credentials.ts";
import {
  configPath,
  findCredentials,
  namespaceIn,
  readConfig,
} from "../../platform/registry-client/auth/docker-config.ts";
import { type HttpClientOptions, RegistryHttpClient } from "../../platform/registry-client/client.ts";
import { codeOf } from "../../platform/system/system-error.ts";
import type { HttpOptions } from "../options.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { fileFailure } from "../terminal/file-failure.ts";
import { note, warn } from "../terminal/output.ts";
import { getEnv, type Session } from "../terminal/session.ts";
import { safeText } from "../terminal/table.ts";
import { isClusterHost } from "./cluster-hosts.ts";
import { environmentCredentials } from "./environment-credentials.ts";
import { findLocalNode, type LocalNode, localCredentials } from "./local-node.ts";
import { defaultServer, parseServer } from "./server-address.ts";

export type HttpSettings = HttpOptions &
  Pick<HttpClientOptions, "onCertificate"> & { readonly quiet?: true; readonly closesConnections?: true };

/** Creates a client that logs in with the user's stored credentials, or with `credentials` if they are given. */
export function httpClientFor(
  options: HttpSettings,
  session: Session,
  credentials?: Credentials | "none",
): RegistryHttpClient {
  const caFile = namedCaFile(options, session);
  const localNode = findLocalNode(session.environment);
  return new RegistryHttpClient({
    idleMs: options.timeout,
    closesConnections: options.closesConnections === true,
    ca: caFile === undefined ? undefined : readCertificates(caFile),
    caFor: caFile === undefined && localNode !== undefined ? clusterCaOf(localNode) : undefined,
    environment: session.environment,
    // A probe opens new connections in order to test the path that clients take.
    localOrigin: options.closesConnections === true ? undefined : localNode?.url,
    onCertificate: options.onCertificate,
    ...(credentials === "none"
      ? {}
      : {
          credentials: async (host: string, namespace: string) =>
            credentials ?? (await loginFor(host, namespace, session)),
        }),
    ...(credentials === undefined && { namespaceOf: storedNamespaces(session) }),
    onWarning: (text) => warn(session, text),
    onNotice: (line) => note(session, options.quiet, safeText(line)),
  });
}

/** Returns the user's own login at `host`, else that of the local node's administrator. */
export async function loginFor(host: string, namespace: string, session: Session): Promise<Credentials | undefined> {
  return (await ownLoginFor(host, namespace, session)) ?? (await localCredentials(host, session.environment));
}

/** Returns the login at `host` from the environment, else the stored one. */
export async function ownLoginFor(host: string, namespace: string, session: Session): Promise<Credentials | undefined> {
  return (await environmentCredentials(host, session.environment)) ?? (await findCredentials(host, session, namespace));
}

/** Reads Docker's configuration once. If it is unusable, the search for the host's login reports that. */
function storedNamespaces(session: Session): FindNamespace {
  let config: Promise<JsonObject> | undefined;
  return async (host, repo) => {
    config ??= readConfig(configPath(session)).catch(() => ({}));
    return namespaceIn(await config, host, repo);
  };
}

/**
 * Returns the URL of the server at `address`, or of the default server. Loopback means plain HTTP, unless the user has
 * named a certificate authority and the port speaks TLS.
 */
export async function resolveServer(address: string | undefined, options: HttpOptions, session: Session): Promise<URL> {
  const text = address ?? (await defaultServer(session.environment));
  const url = parseServer(text, options.plainHttp);
  const mayBeTls = !/^https?:\/\//i.test(text) && options.plainHttp !== true && isLoopbackHost(hostnameOf(url));
  if (mayBeTls && (namedCaFile(options, session) ?? findLocalNode(session.environment)) !== undefined) {
    const signal = AbortSignal.any([session.signal, AbortSignal.timeout(options.timeout)]);
    if (await speaksTls(url, signal)) url.protocol = "https:";
  }
  return url;
}

export async function speaksTls(url: URL, signal: AbortSignal): Promise<boolean> {
  const socket = connect({ host: hostnameOf(url), port: url.port === "" ? 443 : Number(url.port) });
  try {
    await once(socket, "secureConnect", { signal });
    return true;
  } catch (cause) {
    // A certificate error still means TLS. The next request verifies the certificate, and reports any other failure.
    return /CERT|SIGNATURE/.test(codeOf(cause) ?? "");
  } finally {
    socket.destroy();
  }
}

function namedCaFile({ caFile }: HttpOptions, session: Session): string | undefined {
  return caFile ?? getEnv(session.environment, "MERIDIAN_CA_FILE");
}

/** Returns a function that gives the node's CA for the cluster's hosts only. It reads their list once for each host. */
function clusterCaOf(node: LocalNode): (host: string) => string | undefined {
  const ca = readCertificates(node.caFile);
  const isTrusted = new Map<string, boolean>();
  return (host) => (isTrusted.getOrInsertComputed(host, () => isClusterHost(node, host)) ? ca : undefined);
}

function readCertificates(path: string): string {
  try {
    const pem = decodePem(readFileSync(path));
    if (pem.includes("-----BEGIN CERTIFICATE-----")) return pem;
  } catch (cause) {
    throw fileFailure(cause, path);
  }
  throw new CliError({
    exitCode: EXIT.usage,
    what: "the file holds no certificate in PEM form",
    where: path,
    hint: "give --ca-file or MERIDIAN_CA_FILE the CA's certificate, such as ca.crt",
  });
}
