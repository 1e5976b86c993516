/** The last step of `init` and `join`: starts the service, and prints what to do next. */

import { advertisedBy, type NodeConfig } from "../../../shared/config/config.ts";
import { isWildcardHost } from "../../../shared/host-port.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { readPemFile } from "../../platform/files/secret-file.ts";
import { sharedNameWarning } from "../../platform/tls/shared-name.ts";
import { expectKnownCluster, readSeeds } from "../../server/join-file.ts";
import { StartError } from "../../server/start-error.ts";
import { loadConfig } from "../config/load-config.ts";
import { type LocalNode, saveLocalNode } from "../remote/local-node.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { note, printResult, warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { shellWord } from "../terminal/shell-word.ts";
import { copyScriptOf } from "./public-certificate.ts";
import type { Layout, SetupOptions } from "./setup-options.ts";
import { dataOf, installService, startService } from "./systemd.ts";

export async function finishSetup(layout: Layout, { format, quiet }: SetupOptions, session: Session): Promise<void> {
  const { configFile, publicTls, isService } = layout;
  const { config, warnings } = await loadConfig(configFile, {});
  const missingName = publicTls && sharedNameWarning(config, await readPemFile(publicTls.certFile));
  for (const warning of [warnings, missingName ?? []].flat()) warn(session, warning);
  const { node, region, listen } = config;
  if (isWildcardHost(listen.ops.host)) {
    const remedy = "let only monitoring and load balancers reach it, or change listen.ops";
    warn(session, `the ops port ${listen.ops.port} is unauthenticated and open on every interface; ${remedy}`);
  }
  const access = await recordLocalNode(layout, config, session);
  if (isService) {
    await installService(layout, config, session.environment);
    await expectDataOrMembers({ ...config, data: dataOf(config) });
    note(session, quiet, "starting the service");
    await startService(listen.ops, "the node's files are complete, so then repeat the command", session.signal);
  }
  const steps = nextSteps(layout, config, new URL(access.url)).map(([label, step]) => `  ${label.padEnd(12)}${step}\n`);
  await printResult(session, format, {
    value: { node, region, configFile, ...access, started: isService },
    text: `node ${node} in region ${region} is ${isService ? "running" : "set up"}\n${steps.join("")}`,
  });
}

/** Makes the node the default server of this user's commands. */
export async function recordLocalNode({ caFile }: Layout, config: NodeConfig, session: Session): Promise<LocalNode> {
  const url = advertisedBy(config, config.listen).registry;
  const access = { url, caFile, passwordFile: config.auth?.initialPasswordFile };
  await saveLocalNode(access, session.environment).catch((cause: unknown) => {
    warn(session, `other commands will need --server and --ca-file: ${messageOf(cause)}`);
  });
  return access;
}

/** With only its saved directory, the node would refuse to start, and systemd would keep trying. */
async function expectDataOrMembers(config: NodeConfig): Promise<void> {
  try {
    await expectKnownCluster(config, await readSeeds(config));
  } catch (cause) {
    if (!(cause instanceof StartError)) throw cause;
    const hint =
      "run sudo meridian restore BACKUP --systemd, or write a running member's peer address (HOST:7000) into the file and repeat the command";
    throw new CliError({ ...cause.failure, exitCode: EXIT[cause.failure.kind], hint });
  }
}

function nextSteps(layout: Layout, { auth, peers, tls }: NodeConfig, { origin, host }: URL) {
  const { configFile, caFile, passwordFile, directory, publicTls, isService } = layout;
  const meridian = isService ? "sudo meridian" : "meridian";
  const isFirst = auth?.initialPasswordFile !== undefined;
  const steps: (readonly [label: string, step: string])[] = [];
  if (!isService) steps.push(["start it", `meridian serve --config ${shellWord(configFile)}`]);
  steps.push(["console", origin], ["log in", `${meridian} login ${shellWord(origin)} -u admin`]);
  steps.push(["password", isFirst ? `in ${passwordFile}` : "the same as at the first node"]);
  if (tls?.certFile === layout.certFile) {
    steps.push(["Docker", `copy ${caFile} to /etc/docker/certs.d/${host}/ca.crt`]);
    steps.push([
      "containerd",
      `copy it to /etc/containerd/certs.d/${host}/ca.crt, and set config_path to that certs.d`,
    ]);
  }
  if (publicTls !== undefined && isService) {
    steps.push(["renewal", `${copyScriptOf(layout)} must run after each renewal of --cert`]);
  }
  if (peers?.tls?.caKeyFile === undefined) return steps;
  const except = layout.data.startsWith(`${directory}/`) ? ` without ${layout.data}` : "";
  steps.push([
    "back up",
    `${directory}${except}, and keep it secret: ca.key admits nodes and renews their certificates`,
  ]);
  steps.push([
    "add a node",
    `${isFirst ? "" : "log in, then "}${meridian} members invite NAME --region REGION --host HOST`,
  ]);
  return steps;
}
