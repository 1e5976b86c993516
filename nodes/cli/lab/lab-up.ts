/**
 * `lab up`: runs a lab until its prompt exits, a signal arrives, or `lab down` is called. All its processes, ports
 * and files are released, even if a second signal forces an immediate exit.
 */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { type Control, startControl, statusOfLab } from "../../../cluster-sim/lab/control.ts";
import { type Lab, startLab } from "../../../cluster-sim/lab/lab.ts";
import { parseLabCommand, performLabCommand } from "../../../cluster-sim/lab/lab-command.ts";
import { Load } from "../../../cluster-sim/lab/load.ts";
import { untilCaughtUp } from "../../../cluster-sim/lab/mesh.ts";
import { startPrompt } from "../../../cluster-sim/lab/prompt.ts";
import { NodeStartError } from "../../../cluster-sim/lab/start-failure.ts";
import { claimLab, LabRunsError, removeLabState, writeLabState } from "../../../cluster-sim/lab/state-file.ts";
import { LAB_NODES_MAX, parseTopology } from "../../../cluster-sim/lab/topology.ts";
import { lagText } from "../commands/cluster/lag.ts";
import { fetchFacts, statusText } from "../commands/cluster/status.ts";
import type { ManagementClient } from "../remote/management-client.ts";
import { CliError, EXIT, usageError } from "../terminal/cli-error.ts";
import { note, printResult } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { LabAccess } from "./lab-access.ts";
import { bannerText, helpText } from "./lab-banner.ts";
import { labStatusText } from "./lab-status-text.ts";
import { createLoadClient } from "./load-client.ts";
import { runSamples } from "./samples.ts";
import type { UpOptions } from "./up-options.ts";

const PORT_BASE_MAX = 50_000;
const LOAD_REPORT_MS = 2_000;
const CATCH_UP_MS_MAX = 20_000;
const QUERY_TIMEOUT_MS = 5_000;

/** Resolves when the lab has stopped. With `--detach`, also reports a failure to the parent process. */
export async function labUp(options: UpOptions, session: Session): Promise<void> {
  const isDetached = options.background === true;
  try {
    const wanted = labOptions(options);
    await acquireLabLock(session);
    note(session, isDetached || options.quiet, "starting the nodes");
    const lab = await startLab(wanted);
    if (new LabAccess(lab.dataDirectory).isSecure) await untilCaughtUp(lab.nodes, CATCH_UP_MS_MAX);
    await runLab(lab, options, session);
  } catch (cause) {
    if (isDetached && cause instanceof Error) process.send?.({ failed: cause.message });
    if (!(cause instanceof NodeStartError)) throw cause;
    const hint = "read the whole log of the node, which --keep DIR leaves in DIR";
    throw new CliError({ exitCode: EXIT.failed, what: cause.message, hint });
  } finally {
    removeLabState(session.environment);
  }
}

async function runLab(lab: Lab, options: UpOptions, session: Session): Promise<void> {
  const load = new Load(lab, createLoadClient(new LabAccess(lab.dataDirectory)));
  const down = new AbortController();
  let control: Control | undefined;
  try {
    control = await startControl(lab.ports.control, { lab, load, onDown: () => down.abort() });
    const { pid } = process;
    await writeLabState(session.environment, { pid, control: control.address, nodes: lab.nodes });
    const ended = AbortSignal.any([session.signal, down.signal]);
    if (options.background === true) await untilDown(ended);
    else await runSession(lab, load, { options, session, control, ended });
  } finally {
    note(session, options.quiet, "stopping the lab");
    await control?.close();
    await load.stop();
    await lab.stop();
  }
}

async function untilDown(ended: AbortSignal): Promise<void> {
  process.send?.({ ready: true });
  process.disconnect?.();
  // With IPC closed, only the lab's own handles keep the event loop alive.
  if (!ended.aborted) await once(ended, "abort");
}

type LabSession = {
  readonly options: UpOptions;
  readonly session: Session;
  readonly control: Control;
  readonly ended: AbortSignal;
};

async function runSession(lab: Lab, load: Load, { options, session, control, ended }: LabSession): Promise<void> {
  const samples = options.samples === true ? await runSamples(lab, { ...session, signal: ended }) : "";
  if (ended.aborted) return;
  const value = { control: control.address, ...statusOfLab(lab, load) };
  await printResult(session, options.format, { value, text: samples + bannerOf(lab, control, options) });
  const prompt = startPrompt({
    input: session.input,
    write: (text) => session.err.write(text),
    isTerminal: session.input.isTTY === true && session.err.isTerminal,
    perform: async (words) => await performLine(words, lab, load),
    help: helpText(),
    onInterrupt: () => process.kill(process.pid, "SIGINT"),
    signal: ended,
  });
  let lastSummary = "";
  const reporter = setInterval(() => {
    const summary = load.summary();
    if (load.rateOf("push") > 0 && summary !== lastSummary) prompt.say(summary);
    lastSummary = summary;
  }, LOAD_REPORT_MS);
  try {
    await prompt.ended;
  } finally {
    clearInterval(reporter);
  }
}

function bannerOf(lab: Lab, control: Control, { latency, keep }: UpOptions): string {
  const { nodes, ports, dataDirectory } = lab;
  const portOffset = ports.offset;
  const isKept = keep !== undefined;
  return bannerText({
    nodes,
    fronts: lab.fronts(),
    dataDirectory,
    isKept,
    latency,
    control: control.address,
    portOffset,
  });
}

async function performLine(words: readonly string[], lab: Lab, load: Load): Promise<string> {
  switch (words[0]) {
    case "status":
      return await clusterStatus(lab, load);
    case "lag":
      return (await queryAnyNode(lab, async (client, signal) => lagText(await client.lag(signal)))).trimEnd();
    default:
      return await performLabCommand(parseLabCommand(words), lab, load);
  }
}

async function clusterStatus(lab: Lab, load: Load): Promise<string> {
  const cluster = await queryAnyNode(lab, async (client, signal) => statusText(await fetchFacts(client, signal)));
  return `${labStatusText(statusOfLab(lab, load))}\n${cluster}`.trimEnd();
}

/** Sends the query to the first running node. */
async function queryAnyNode(
  lab: Lab,
  query: (client: ManagementClient, signal: AbortSignal) => Promise<string>,
): Promise<string> {
  const node = lab.nodes.find(({ pid, state }) => pid() !== undefined && state() === "up");
  if (node === undefined) return "no node is running; restart one";
  const client = createLoadClient(new LabAccess(lab.dataDirectory));
  return await query(client.management(node.registry), AbortSignal.timeout(QUERY_TIMEOUT_MS));
}

async function acquireLabLock(session: Session): Promise<void> {
  try {
    await claimLab(session.environment);
  } catch (cause) {
    if (!(cause instanceof LabRunsError)) throw cause;
    const { pid, nodes } = cause.state;
    throw new CliError({
      exitCode: EXIT.conflict,
      what: `a lab is already running, as process ${pid}`,
      where: nodes.map(({ name, registry }) => `${name} on ${registry}`).join(", "),
      hint: "use it (meridian lab status), or stop it: meridian lab down",
      cause,
    });
  }
}

function labOptions({
  regions,
  latency,
  keep,
  portBase,
  secure,
  front,
  scan,
}: UpOptions): Parameters<typeof startLab>[0] {
  const names = regions.split(",").map((name) => name.trim());
  const base = Number(portBase);
  const [first] = parseTopology(names) ?? [];
  if (first === undefined) {
    throw invalidOption(
      `--regions ${regions}`,
      `write different names, separated by commas, such as eu,us,ap or eu:3,us; at most ${LAB_NODES_MAX} nodes`,
    );
  }
  if (!Number.isSafeInteger(base) || base < 0 || base > PORT_BASE_MAX) {
    throw invalidOption(`--port-base ${portBase}`, `write a number up to ${PORT_BASE_MAX}, or 0 for any free ports`);
  }
  if (scan === true && spawnSync("trivy", ["--version"]).error !== undefined) {
    throw invalidOption("--scan without trivy on PATH", "install Trivy: https://trivy.dev");
  }
  return {
    regions: names,
    latencies: latency,
    portBase: base,
    hasFront: front === true,
    configure: async (node, dataDirectory) => {
      const access = new LabAccess(dataDirectory);
      return {
        ...(secure === true || access.isSecure ? await access.secure(node) : {}),
        // Only the first node scans, because each scanner downloads its own database.
        ...(scan === true && node === first.name ? { scanner: { trivy: {} } } : {}),
      };
    },
    ...(keep === undefined ? {} : { dataDirectory: keep }),
  };
}

function invalidOption(what: string, hint: string): CliError {
  return usageError(`${what} cannot be used`, hint);
}
