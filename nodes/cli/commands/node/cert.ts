import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { isIP } from "node:net";
import { InvalidArgumentError, Option } from "commander";
import { stringify } from "yaml";

import { isNodeId } from "../../../../shared/cluster/identity.ts";
import { CA_DAYS, SERVER_DAYS_MAX } from "../../../../shared/cluster/node-certificate.ts";
import { messageOf } from "../../../../shared/oci/errors.ts";
import { readPemFile } from "../../../platform/files/secret-file.ts";
import {
  createCa,
  hostsOf,
  type IssuedCertificate,
  issueNodeCertificate,
  type NodeSubject,
} from "../../../platform/tls/ca.ts";
import {
  CA_NAME,
  certificatePaths,
  saveCertificate,
  tlsConfigOf,
} from "../../../platform/tls/certificate-directory.ts";
import { readMaterial } from "../../../platform/tls/certificate-files.ts";
import { checkMaterial } from "../../../platform/tls/check-material.ts";
import { type CliCommand, type OutputOptions, withOutputOptions } from "../../options.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { fileFailure } from "../../terminal/file-failure.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { createSecret, SECRET_NAME, type SecretOptions, STEPS } from "./cluster-secret.ts";

type CertOptions = OutputOptions & { readonly dir: string; readonly days: number };
type NodeOptions = CertOptions & {
  readonly host?: readonly string[];
  readonly addHost?: readonly string[];
  readonly force?: true;
};

const LOOPBACK_HOSTS = ["localhost", "127.0.0.1", "::1"];
const CA_EXAMPLE = ["meridian cert create-ca --dir certs", "once for a cluster"] as const;
const NODE_EXAMPLE = [
  "meridian cert create-node eu-1 --dir certs --host eu.example.com registry.example.com",
  "its own and the shared name",
] as const;
const ADD_EXAMPLE = [
  "meridian cert create-node eu-1 --force --add-host registry.example.com",
  "one more name",
] as const;

export function define(program: CliCommand, session: Session): void {
  const cert = program
    .command("cert")
    .description("Create certificates for TLS to clients and mutual TLS between nodes.")
    .examples([CA_EXAMPLE, NODE_EXAMPLE]);

  withCertOptions(cert.command("create-ca"), CA_DAYS)
    .description("Create a CA: ca.crt and ca.key. An existing one is never replaced.")
    .examples([CA_EXAMPLE])
    .action(async (options: CertOptions) => {
      expectNoFiles(options.dir, CA_NAME, "keep using this CA, or choose another --dir");
      await save(CA_NAME, await createCa(options.days), options, session);
      const advice = "Give it only to nodes that invite others or renew certificates.";
      note(session, options.quiet, `Whoever has ca.key can join the cluster. ${advice}`);
    });

  withCertOptions(cert.command("create-node").argument("<node>", "the node's name", parseNode), 365)
    .description("Create NODE.crt and NODE.key, signed by the CA in the directory.")
    .option("--host <host...>", "names and IP addresses by which clients reach the node; by default loopback", addHosts)
    .option("--add-host <host...>", "additional names and IP addresses", addHosts)
    .option("--force", "replace the node's certificate, to renew it; without --host it keeps its hosts")
    .examples([NODE_EXAMPLE, ADD_EXAMPLE])
    .action(async (node: string, options: NodeOptions) => await createNode(node, options, session));

  withCertOptions(cert.command("create-server").argument("<name>", "the name of its files", parseNode), SERVER_DAYS_MAX)
    .description("Create NAME.crt and NAME.key for a proxy or an edge. No node accepts this certificate as a peer.")
    .requiredOption("--host <host...>", "names and IP addresses by which clients reach the server", addHosts)
    .option("--force", "replace the server's certificate, to renew it")
    .examples([
      ["meridian cert create-server proxy --dir /etc/meridian --host registry.example.com", "with the CA of init"],
    ])
    .action(async (name: string, options: NodeOptions) => await createServer(name, options, session));

  defineCreateSecret(cert, session);
}

function defineCreateSecret(cert: CliCommand, session: Session): void {
  withOutputOptions(cert.command("create-secret"))
    .argument("[name]", `the Secret's name; by default that in --from, or ${SECRET_NAME}`, parseSecretName)
    .description(
      "Print a Kubernetes Secret for the chart's clusterSecret: a CA, its key, the first password and the Jobs' token.",
    )
    .addOption(new Option("--days <days>", "how long a new CA is valid").argParser(parseDays).default(CA_DAYS))
    .addOption(new Option("--ca-dir <directory>", "use the ca.crt and ca.key there").conflicts(["days", "from"]))
    .addOption(new Option("--password-stdin", "read the password of admin from standard input").conflicts("from"))
    .option("--from <file>", "the Secret in use, to replace its CA")
    .addOption(new Option("--step <step>", "with --from: the next step of the replacement").choices(STEPS))
    .examples([
      ["meridian cert create-secret > secret.yaml", "once, for all clusters"],
      ["meridian cert create-secret --from secret.yaml --step trust > trust.yaml", "begin to replace its CA"],
    ])
    .action(async (name: string | undefined, options: SecretOptions & OutputOptions) => {
      const value = await createSecret(name, options, session);
      await printResult(session, options.format, { value, text: stringify(value, { lineWidth: 0 }) });
    });
}

async function createServer(name: string, options: NodeOptions, session: Session): Promise<void> {
  const { dir, days, host: hosts = [] } = options;
  // --force must not destroy the key of a node.
  const earlier = await readPemFile(certificatePaths(dir, name).certFile)
    .then((pem) => new X509Certificate(pem))
    .catch(() => undefined);
  if (earlier?.subject.startsWith("CN=server ") !== true) expectNoFiles(dir, name, "choose another name");
  if (options.force !== true) expectNoFiles(dir, name, "add --force to renew it");
  await save(name, await issue(dir, { node: name, hosts, days, isServerOnly: true }), options, session);
  if (days > SERVER_DAYS_MAX) {
    warn(session, `Apple's clients refuse a certificate with --days above ${SERVER_DAYS_MAX}`);
  }
}

async function createNode(node: string, options: NodeOptions, session: Session): Promise<void> {
  const { dir, days } = options;
  if (options.force !== true) expectNoFiles(dir, node, "add --force to renew it");
  const earlier = await existingHosts(certificatePaths(dir, node).certFile, session);
  const hosts = [...new Set([...(options.host ?? earlier ?? LOOPBACK_HOSTS), ...(options.addHost ?? [])])];
  const issued = await issue(dir, { node, hosts, days });
  await save(node, issued, options, session);

  const dropped = [...new Set(earlier).difference(new Set(hostsOf(issued.cert)))];
  if (dropped.length > 0) {
    warn(session, `the certificate is no longer valid for ${dropped.join(", ")}; list every host to keep with --host`);
  }
  const advice = `Unless these files replace those that ${node} has, add this to its configuration:`;
  note(session, options.quiet, `${advice}\n\n${stringify(tlsConfigOf(dir, node))}`);
}

async function existingHosts(certFile: string, session: Session): Promise<readonly string[] | undefined> {
  if (!existsSync(certFile)) return undefined;
  try {
    return hostsOf(await readPemFile(certFile));
  } catch {
    warn(session, `cannot read the hosts of the earlier ${certFile}, so none is kept; list them with --host`);
    return undefined;
  }
}

function withCertOptions(command: CliCommand, days: number): CliCommand {
  return withOutputOptions(command)
    .option("--dir <directory>", "directory of the certificates and keys", "certs")
    .option("--days <days>", "how long the certificate is valid", parseDays, days);
}

function expectNoFiles(directory: string, name: string, hint: string): void {
  const where = Object.values(certificatePaths(directory, name)).find((file) => existsSync(file));
  if (where !== undefined) {
    throw new CliError({ exitCode: EXIT.conflict, what: "the file already exists", where, hint });
  }
}

async function issue(directory: string, subject: NodeSubject): Promise<IssuedCertificate> {
  const files = certificatePaths(directory, CA_NAME);
  if (!existsSync(files.certFile)) {
    const hint = `meridian cert create-ca --dir ${directory}`;
    throw new CliError({
      exitCode: EXIT.notFound,
      what: "there is no CA",
      where: files.certFile,
      hint,
    });
  }
  try {
    const { material } = checkMaterial(await readMaterial(files), files);
    return await issueNodeCertificate(material, subject);
  } catch (cause) {
    const what = `cannot sign with this CA: ${messageOf(cause)}`;
    const hint = "ca.crt and ca.key must be a valid CA's certificate and key, in PEM format";
    throw new CliError({ exitCode: EXIT.failed, what, where: directory, hint, cause });
  }
}

async function save(
  name: string,
  issued: IssuedCertificate,
  { dir, format }: CertOptions,
  session: Session,
): Promise<void> {
  const files = await saveCertificate(dir, name, issued).catch((cause: unknown) => {
    throw fileFailure(cause, dir);
  });
  const expires = issued.expires.toISOString();
  const text = `wrote ${files.certFile} and ${files.keyFile}, valid until ${expires.slice(0, 10)}\n`;
  await printResult(session, format, { value: { ...files, expires }, text });
}

function parseNode(text: string): string {
  if (text === CA_NAME) throw new InvalidArgumentError("The CA's files have that name.");
  if (!isNodeId(text)) throw new InvalidArgumentError("Use lower-case letters, digits and inner hyphens.");
  return text;
}

function parseSecretName(text: string): string {
  const isName = text.split(".").every((label) => /^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/.test(label));
  if (isName && text.length <= 253) return text;
  throw new InvalidArgumentError("Use lower-case letters, digits, and inner hyphens and dots.");
}

function parseDays(text: string): number {
  if (!/^[1-9][0-9]{0,4}$/.test(text)) throw new InvalidArgumentError("Write a number from 1 to 99999.");
  return Number(text);
}

function addHosts(text: string, earlier: readonly string[] = []): readonly string[] {
  const hosts = text.split(",").map((host) => host.trim());
  if (hosts.every((host) => isIP(host) !== 0 || /^(?:\*\.)?[\w-]+(?:\.[\w-]+)*$/.test(host))) {
    return [...earlier, ...hosts];
  }
  throw new InvalidArgumentError("Write a DNS name or an IP address, without scheme or port.");
}
