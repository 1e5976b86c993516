/**
 * Finds what would stop a node's start, by running the start's own checks. It writes nothing, takes no lock and
 * contacts no other machine, so the node may be running. That is also why a port in use is no failure.
 */
import type { NodeConfig } from "../../shared/config/config.ts";
import { formatHostPort, type HostPort, isWildcardHost } from "../../shared/host-port.ts";
import { inspectDataDirectory } from "../platform/data-directory/data-directory.ts";
import { checkBlobStore } from "../platform/data-directory/open-blob-store.ts";
import type { Telemetry } from "../ports/telemetry.ts";
import { readAuthFiles, readInitialPassword } from "./auth-files.ts";
import { checkCertificates } from "./certificates.ts";
import { expectKnownCluster, readSeeds } from "./join-file.ts";
import { explainListenFailure, withFreePort } from "./listen.ts";
import { openOutbound } from "./open-outbound.ts";
import { explainOpenFailure, StartError } from "./start-error.ts";
import { jwksFilesOf, readJwksAtStart } from "./superseded/jwks-files.ts";
import { readSsoSecret } from "./superseded/sso.ts";
import { checkWebhookFiles, webhookFilesOf } from "./superseded/webhooks.ts";

const ignore = (): void => undefined;
const SILENT: Telemetry = { log: ignore, count: ignore, set: ignore, observe: ignore };

/** Returns the first failure of each check. */
export async function findStartFailures(config: NodeConfig): Promise<readonly StartError[]> {
  const failures: StartError[] = [];
  const attempt = async <Result>(checking: Promise<Result>): Promise<Result | undefined> =>
    await checking.catch((cause: unknown) => {
      if (!(cause instanceof StartError)) throw cause;
      if (!failures.some(({ message }) => message === cause.message)) failures.push(cause);
      return undefined;
    });

  const join = await attempt(readSeeds(config));
  if (join !== undefined) await attempt(expectKnownCluster(config, join));
  await attempt(checkCertificates(config, SILENT));
  const inspecting = inspectDataDirectory(config.data, `${config.cluster}/${config.node}`);
  const data = await attempt(explainOpenFailure(config.data, inspecting));
  if (data !== undefined) await attempt(explainOpenFailure(config.data, checkBlobStore(config, SILENT.log)));
  await attempt(openOutbound(config));
  await attempt(checkWebhookFiles(config, webhookFilesOf(config.webhooks, SILENT.log)));
  // Only its store knows whether a node that has run still lacks accounts.
  if (data?.isUsed === false && join !== undefined) await attempt(readInitialPassword({ ...config, join }, SILENT.log));
  await attempt(readAuthFiles(config, SILENT.log));
  for (const file of jwksFilesOf(config)) await attempt(readJwksAtStart(file));
  await attempt(readSsoSecret(config));
  for (const address of ownAddresses(config)) {
    await attempt(explainListenFailure(formatHostPort(address), withFreePort({ ...address, port: 0 })));
  }
  return failures;
}

/** Returns the listeners that need an address of this machine. An edge has none for peers. */
function ownAddresses({ listen: { registry, peer, ops, mirror }, follow }: NodeConfig): readonly HostPort[] {
  return [registry, ops, mirror ?? [], follow === undefined ? peer : []]
    .flat()
    .filter(({ host }) => !isWildcardHost(host));
}
