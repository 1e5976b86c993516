/**
 * Sets up a node from an invitation. Everything that can be checked is checked before the token is redeemed. The key
 * is stored before that too: the issuer accepts a used token again for the same key, so a failed run can be repeated.
 */
import { hash, randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { text as readText } from "node:stream/consumers";
import { INVITATIONS_API, type JoinCheckedJson, type NeighbourJson } from "../../../shared/api/invitations.ts";
import {
  caFingerprintOf,
  findToken,
  formatToken,
  type InvitationToken,
} from "../../../shared/cluster/invitation-token.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { fingerprintSettings, settingsDifferences } from "../../../shared/config/region-settings.ts";
import { decodeText } from "../../../shared/encoding/text.ts";
import { formatHostPort, type HostPort, parseHostPort } from "../../../shared/host-port.ts";
import { CLOCK_OFFSET_REFUSED_MS } from "../../../shared/limits.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { alertSentence } from "../../../shared/status/alert.ts";
import { settingsAlert } from "../../../shared/status/member-alerts.ts";
import { readPemFile } from "../../platform/files/secret-file.ts";
import { createCsr, createKey } from "../../platform/tls/ca.ts";
import { parseCertificates } from "../../platform/tls/chain.ts";
import { loadConfig } from "../config/load-config.ts";
import type { CliCommand } from "../options.ts";
import { CliError, EXIT, usageError } from "../terminal/cli-error.ts";
import { withFileFailure } from "../terminal/file-failure.ts";
import { warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { safeText } from "../terminal/table.ts";
import { finishSetup } from "./finish-setup.ts";
import { callIssuer } from "./issuer-client.ts";
import {
  configText,
  expectFreePorts,
  listenersFor,
  listenOn,
  type NodeSettings,
  withClientTls,
} from "./node-config.ts";
import { publicCertificateFiles } from "./public-certificate.ts";
import { ensureServiceUser } from "./service-user.ts";
import { checkSettings, readSettings, type SettingsFile, warnOfOtherAddress, withSettings } from "./settings-file.ts";
import {
  commitFile,
  createDirectories,
  createFiles,
  expectAbsent,
  expectNoData,
  replaceFile,
  replaceFiles,
  stageFile,
  WORLD_READABLE,
} from "./setup-files.ts";
import { type Layout, layoutOf, type SetupOptions, withSetupOptions } from "./setup-options.ts";
import { expectInstallable } from "./systemd.ts";

/** Begins the first line of a key file, which identifies the token that the key was created for. */
const KEY_LABEL = "Invitation: ";

export function define(program: CliCommand, session: Session): void {
  withSetupOptions(program.command("join"))
    .argument("<token...>", "from meridian members invite; - reads standard input")
    .description(
      "Set up a node that joins a cluster. A node that is already set up gets a new key and certificate, and keeps its data.",
    )
    .examples([
      ["meridian join TOKEN --systemd", "as root, on a server"],
      ["meridian join TOKEN --systemd --settings eu.yaml", "with the settings of its region"],
      ["meridian join - --dir us --ports 5002,7002,9002 < token", "a second node on this machine"],
    ])
    .action(async (words: readonly string[], options: SetupOptions) => {
      const token = await readToken(words.join(" "), session);
      const layout = layoutOf(options);
      if (layout.isService) await expectInstallable(layout);
      const settings = options.settings === undefined ? undefined : await readSettings(options.settings, "join");
      const neighbours = await enroll(token, layout, settings, session);
      await warnOfDifferences(layout, neighbours, session);
      await finishSetup(layout, options, session);
    });
}

async function readToken(tokenArgument: string, { input }: Session): Promise<InvitationToken> {
  try {
    return findToken(tokenArgument === "-" ? await readText(input) : tokenArgument);
  } catch (cause) {
    throw usageError(messageOf(cause), "copy the whole token that meridian members invite printed");
  }
}

/** Writes the node's files. Returns the other members of its region. */
async function enroll(
  token: InvitationToken,
  layout: Layout,
  settings: SettingsFile | undefined,
  session: Session,
): Promise<readonly NeighbourJson[]> {
  const { configFile, caFile, caKeyFile, keyFile } = layout;
  const existing = await configOfSameNode(token, layout);
  const publicFiles = await publicCertificateFiles(layout, token.host);
  if (existing === undefined) expectAbsent([configFile, caFile, caKeyFile, ...publicFiles.map(({ path }) => path)]);
  const listen = existing?.listen ?? (await listenersFor(token.host, layout));
  const newText = (issued: Pick<NodeSettings, "cluster" | "sharedUrl" | "hasCaKey">): string =>
    configText(layout, { ...token, ...issued, listen, auth: { required: true } });
  const existingText = existing && (await existingConfigText(layout));
  warnOfOtherAddress(existingText ?? newText({ hasCaKey: false }), settings, session);
  const check = async (sharedUrl?: string): Promise<NodeConfig | undefined> =>
    settings &&
    (await checkSettings(existingText ?? newText({ sharedUrl, hasCaKey: false }), settings, layout.isService));
  await expectFreePorts((await check())?.listen ?? listen);
  const { key, csr, storedAt } = await prepareRequest(token, keyFile, existing !== undefined);
  const { replace, shared } = await checkWithIssuer(token, csr, listen.peer, session.signal);
  // The settings may also conflict with the cluster's shared name, which only the issuer knows.
  await check(shared);
  if (existing === undefined && !replace) await expectNoData(layout);

  const user = layout.isService ? await ensureServiceUser() : undefined;
  await createDirectories({ ...layout, data: existing?.data ?? layout.data }, user);
  if (storedAt === undefined) await stageFile({ path: keyFile, text: key }, user);
  const redeemed = await callIssuer(token, INVITATIONS_API.redeem, { token: formatToken(token), csr }, session.signal);
  const { ca, caKey, cluster, shared: sharedUrl, seeds = redeemed.join, neighbours = [] } = redeemed;
  await replaceFile(layout.certFile, redeemed.certificate);
  if (storedAt !== keyFile) await commitFile(keyFile);
  await replaceFile(layout.joinFile, seeds.map((seed) => `${seed}\n`).join(""));
  const hasCaKey = caKey !== undefined;
  const files = hasCaKey && !existsSync(caKeyFile) ? [{ path: caKeyFile, text: caKey }] : [];
  if (existing !== undefined && existingText !== undefined) {
    await createFiles(files, user);
    const changes = [layout.publicTls && "in tls, for --cert", settings && `in the keys of ${settings.path}`].filter(
      Boolean,
    );
    if (changes.length > 0) {
      await replaceFiles([...publicFiles, { path: configFile, text: withSettings(existingText, settings) }], user);
    }
    const change = changes.length === 0 ? "stays as it is" : `changes only ${changes.join(", and ")}`;
    const missingKey =
      hasCaKey && existing.peers?.tls?.caKeyFile === undefined ? `; add peers.tls.caKeyFile: ${caKeyFile}` : "";
    warn(session, `${token.node} is already set up, so ${configFile} ${change}${missingKey}`);
    return neighbours;
  }
  const text = withSettings(newText({ cluster, sharedUrl, hasCaKey }), settings);
  await createFiles(
    [...files, ...publicFiles, { path: caFile, text: ca, mode: WORLD_READABLE }, { path: configFile, text }],
    user,
  );
  return neighbours;
}

async function existingConfigText(layout: Layout): Promise<string> {
  const text = decodeText(await readFile(layout.configFile));
  return layout.publicTls === undefined ? text : withClientTls(text, layout);
}

async function warnOfDifferences(
  layout: Layout,
  neighbours: readonly NeighbourJson[],
  session: Session,
): Promise<void> {
  const { config } = await loadConfig(layout.configFile, {});
  const own = { node: config.node, settings: fingerprintSettings(config) };
  const advice = `add the region's settings to ${layout.configFile} and restart the node, or stop it and repeat the command with --settings FILE`;
  for (const difference of settingsDifferences([...neighbours, own]).filter(({ node }) => node === own.node)) {
    warn(session, safeText(alertSentence({ ...settingsAlert(difference), advice })));
  }
  const silent = neighbours.flatMap(({ node, settings }) => (settings === undefined ? node : []));
  if (silent.length === 0) return;
  warn(
    session,
    `${safeText(silent.join(", "))} did not answer, so settings were not compared; meridian status does that later`,
  );
}

/** Returns the directory's configuration, if it has one. @throws {CliError} if it does not match the token. */
async function configOfSameNode(token: InvitationToken, layout: Layout): Promise<NodeConfig | undefined> {
  if (!existsSync(layout.configFile)) return undefined;
  const { config } = await loadConfig(layout.configFile, {});
  const caCertificates = await readPemFile(layout.caFile)
    .then((pem) => parseCertificates(pem, layout.caFile))
    .catch(() => []);
  const conflict = (difference: string, remedy: string): CliError => {
    const what = `the configuration is not overwritten, and ${difference}`;
    const hint = `${remedy}; for a separate node, choose another --dir and --data`;
    return new CliError({ exitCode: EXIT.conflict, what, where: layout.configFile, hint });
  };
  const host = parseHostPort(config.advertise.peer ?? "")?.host;
  for (const [field, own, remedy] of [
    ["node", config.node, `invite ${config.node} with --replace`],
    ["region", config.region, `invite it with --region ${config.region}`],
    ["host", host, `put ${token.host} into advertise.peer and advertise.registry, and repeat the command`],
  ] as const) {
    if (own === token[field]) continue;
    throw conflict(
      `its ${field} is ${own ?? "not set"}, but the token's is ${token[field]}`,
      `${remedy} (the data can stay)`,
    );
  }
  if (config.peers?.tls?.certFile !== layout.certFile || config.peers.tls.keyFile !== layout.keyFile) {
    throw conflict(
      "it names other TLS files",
      `put ${layout.certFile} and ${layout.keyFile} into peers.tls (the data can stay)`,
    );
  }
  if (token.peerMode !== undefined && config.peers[token.peerMode] !== true) {
    throw conflict(
      `it lacks the token's peers.${token.peerMode}`,
      "set that key to true, and repeat the command (the data can stay)",
    );
  }
  if (caCertificates.some(({ raw }) => caFingerprintOf(raw) === token.caFingerprint)) return config;
  throw conflict(
    "its CA is not the token's",
    `if this cluster's CA was replaced, copy the new one to ${layout.caFile} (the data can stay)`,
  );
}

/** Each token gets a new key, so that a replacement revokes the old one. Only a repeated run reuses a key. */
async function prepareRequest({ node, secret }: InvitationToken, keyFile: string, isSetUp: boolean) {
  const label = `${KEY_LABEL}${hash("sha256", secret)}\n`;
  for (const path of [keyFile, `${keyFile}.new`].filter((one) => existsSync(one))) {
    const key = await withFileFailure(path, readFile(path, "utf8"));
    if (path === keyFile && !isSetUp && !key.startsWith(KEY_LABEL)) expectAbsent([path]);
    if (!key.startsWith(label)) continue;
    const csr = await createCsr(key, node).catch((cause: unknown) => {
      const what = `cannot use the node's key: ${messageOf(cause)}`;
      throw new CliError({ exitCode: EXIT.failed, what, where: path, hint: "remove the file to get a new key" });
    });
    return { key, csr, storedAt: path };
  }
  const key = label + createKey();
  return { key, csr: await createCsr(key, node), storedAt: undefined };
}

/** Checks the token, the clock, and that the issuer can connect to the peer port. The token stays unused. */
async function checkWithIssuer(
  token: InvitationToken,
  csr: string,
  peer: HostPort,
  signal: AbortSignal,
): Promise<JoinCheckedJson> {
  const json = { token: formatToken(token), csr, peerPort: peer.port, nonce: randomUUID() };
  const server = await listenOn(peer, json.nonce);
  const sentMs = Date.now();
  const checked = await callIssuer(token, INVITATIONS_API.check, json, signal).finally(() => server.close());
  const { time, dialProblem } = checked;
  // The issuer read its clock during the call, so a slow link is never mistaken for an offset.
  const offsetMs = Math.max(sentMs - Date.parse(time), Date.parse(time) - Date.now());
  if (offsetMs > CLOCK_OFFSET_REFUSED_MS) {
    const what = `this machine's clock differs from that of ${token.issuer} by at least ${(offsetMs / 1000).toFixed(1)} s`;
    const hint = "synchronise both clocks (timedatectl set-ntp true), and repeat the command; the token is still valid";
    throw new CliError({ exitCode: EXIT.failed, what, where: undefined, hint });
  }
  if (dialProblem === undefined) return checked;
  throw new CliError({
    exitCode: EXIT.unreachable,
    what: `${token.issuer} cannot connect to this machine: ${safeText(dialProblem)}`,
    where: formatHostPort({ host: token.host, port: peer.port }),
    hint: `check that ${token.host} leads here and that port ${peer.port} is open, and repeat the command; the token is still valid`,
  });
}
