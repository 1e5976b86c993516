import { Option } from "commander";
import { type CliCommand, examples, type OutputOptions, withOutputOptions } from "../options.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { note, printResult } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import type { DrillOptions } from "./drill/drill-command.ts";
import type { LabControl } from "./lab-control.ts";
import type { UpOptions } from "./up-options.ts";

export function define(program: CliCommand, session: Session): void {
  const lab = program
    .command("lab")
    .description("Run three regions on this machine, as real processes, with network fault injection.")
    .examples([
      ["meridian lab up", "three regions and a prompt; quit stops them and cleans up"],
      ["meridian lab up --detach", "return when all are ready; meridian lab down ends it"],
      ["meridian lab cut eu us && meridian lab heal", "from any terminal"],
    ]);
  defineUp(lab, session);
  defineDown(lab, session);
  defineStatus(lab, session);
  defineDrill(lab, session);
  for (const entry of SUBCOMMANDS) defineSubcommand(lab, session, entry);
}

function defineUp(lab: CliCommand, session: Session): void {
  withOutputOptions(lab.command("up"))
    .description("Start the lab and stay at its prompt, or return when every node is ready.")
    .option("--regions <names>", "one node each, or several: eu:3,us,ap", "eu,us,ap")
    .addOption(
      new Option("--latency <kind>", "wan (as between continents) or none").choices(["wan", "none"]).default("wan"),
    )
    .option("--secure", "with TLS, mutual TLS and accounts; prints how to log in")
    .option("--front", "a health-checked load balancer for each region's clients: 5201, 5202, …")
    .option("--scan", "the first node scans images with the trivy on PATH, which downloads its database")
    .option("--samples", "push images under demo/ in the first region, and time their pulls in the others")
    .option("--detach", "return when all are ready")
    .option("--keep <directory>", "keep the data in this directory; otherwise it is deleted at the end")
    .option("--port-base <number>", "first port to use; 0 takes any free ones", "5000")
    .addOption(new Option("--background", "how --detach starts the process that stays").hideHelp())
    .examples([
      ["meridian lab up", "eu on 5001, us on 5002, ap on 5003"],
      ["meridian lab up --front", "5201 leads to eu, and to us while eu fails"],
      ["meridian lab up --detach --keep ./lab-data", "for CI, with the logs kept"],
    ])
    .action(async (options: UpOptions) => {
      if (options.detach === true) {
        const { startDetachedLab } = await import("./lab-detach.ts");
        await startDetachedLab(options, session);
      } else {
        const { labUp } = await import("./lab-up.ts");
        await labUp(options, session);
      }
    });
}

function defineDown(lab: CliCommand, session: Session): void {
  withOutputOptions(lab.command("down"))
    .description("Stop the lab: all of its processes, and no others.")
    .examples([["meridian lab down", "no process, port or file is left behind"]])
    .action(async ({ format, quiet }: OutputOptions) => {
      const control = await runningLab(session);
      await control.down(session.signal);
      note(session, quiet, "the lab has stopped");
      await printResult(session, format, { value: { pid: control.pid, down: true }, text: "" });
    });
}

function defineStatus(lab: CliCommand, session: Session): void {
  withOutputOptions(lab.command("status"))
    .description("Show which nodes run where, where the clients' addresses lead, and the faults on the links.")
    .examples([["meridian lab status --format json", "addresses, process numbers, links"]])
    .action(async ({ format }: OutputOptions) => {
      const status = await (await runningLab(session)).status(session.signal);
      const { labStatusText } = await import("./lab-status-text.ts");
      await printResult(session, format, { value: status, text: labStatusText(status) });
    });
}

function defineDrill(lab: CliCommand, session: Session): void {
  withOutputOptions(lab.command("drill").argument("<file>"))
    .description(
      "Inject faults under load, and check availability, lost images and time to recover. Starts a lab if none runs.",
    )
    .option("--report <file>", "also write the result as one HTML page")
    .option("--fresh", "start a lab for this drill even if one is running")
    .addHelpText(
      "after",
      `${examples([["meridian lab drill deploy/drills/region-lost.yaml --report drill.html", "exit code 1 when an expectation is not met"]])}
A drill:
  name: eu is partitioned and recovers
  topology: eu:2,us,ap
  policyFile: policy.yaml   # relative to the drill; or policy: { … }
  steps:
    - { at: 0s, load: 5/s, image: "prod/app:v*" }   # * becomes a number
    - { pulls: 5/s }
    - { at: 5s, cut: eu }
    - { at: 15s, heal: }
    - { load: stop }
    - { pulls: stop }
    - { expect: availability, of: pulls, in: us ap, atLeast: 99.9% }
    - { expect: rto, atMost: 5s }
    - { expect: rto, from: eu, atMost: 5s }   # as the clients in eu see it
    - { expect: rpo, atMost: 10s }
    - { expect: convergence, within: 5s }
    - { expect: nothing lost }
`,
    )
    .action(async (file: string, options: DrillOptions) => {
      const { drillCommand } = await import("./drill/drill-command.ts");
      await drillCommand(file, options, session);
    });
}

type LabSubcommand = {
  readonly verb: string;
  readonly form: string;
  readonly summary: string;
  readonly flags?: readonly (readonly [flag: string, summary: string])[];
  readonly example: readonly [command: string, what: string];
};

const SUBCOMMANDS: readonly LabSubcommand[] = [
  {
    verb: "cut",
    form: "<node> [others...]",
    summary: "Partition a node from others, by default from all: silently drop the traffic between them.",
    flags: [
      ["--one-way", "drop only what the first sends to the others"],
      ["--refuse", "refuse connections instead of dropping traffic"],
    ],
    example: ["meridian lab cut eu", "eu is alone; cut eu us cuts only that link"],
  },
  {
    verb: "half-open",
    form: "<node> <other>",
    summary: "Make connections half-open: drop one end without notifying the other.",
    example: ["meridian lab half-open eu us", "as when a firewall forgets its connections"],
  },
  {
    verb: "reset",
    form: "<node> <other>",
    summary: "Reset open connections, once.",
    example: ["meridian lab reset eu us", "both reconnect"],
  },
  {
    verb: "slow",
    form: "<node> <other> <roundTrip> [bandwidth]",
    summary: "Change the round-trip time of a link, and its bandwidth.",
    example: ["meridian lab slow eu us 300ms 1MiB/s", "until heal"],
  },
  {
    verb: "heal",
    form: "[node] [other]",
    summary: "Restore the network as it was at the start.",
    example: ["meridian lab heal", "everywhere; with two names, only between them"],
  },
  {
    verb: "kill",
    form: "<node>",
    summary: "SIGKILL a node, like a power failure.",
    example: ["meridian lab kill us", "meridian lab restart us brings it back"],
  },
  {
    verb: "destroy",
    form: "<node>",
    summary: "Kill a node and delete its disk.",
    example: ["meridian lab destroy eu", "meridian lab restart eu brings it back empty"],
  },
  {
    verb: "stop",
    form: "<node>",
    summary: "Stop a node gracefully.",
    example: ["meridian lab stop us", "meridian lab restart us brings it back"],
  },
  {
    verb: "pause",
    form: "<node>",
    summary: "Suspend a node, so that it hangs.",
    example: ["meridian lab pause us", "meridian lab resume us resumes it"],
  },
  {
    verb: "resume",
    form: "<node>",
    summary: "Resume a suspended node.",
    example: ["meridian lab resume us", "after pause"],
  },
  {
    verb: "fill",
    form: "<node>",
    summary: "Simulate a full disk on a node. No space is used.",
    example: ["meridian lab fill eu", "meridian lab free eu ends it"],
  },
  {
    verb: "free",
    form: "<node>",
    summary: "End a node's simulated full disk.",
    example: ["meridian lab free eu", "after fill"],
  },
  {
    verb: "restart",
    form: "<node>",
    summary: "Start a node that was stopped or killed; return when it serves, or say why it does not.",
    example: ["meridian lab restart us", "with the data it had"],
  },
  {
    verb: "load",
    form: "[rate] [images...]",
    summary: "Push small images to all nodes and watch them arrive everywhere. In 'prod/app:v*', * becomes a number.",
    example: ["meridian lab load 5/s", "load stop ends it; load alone shows its progress"],
  },
  {
    verb: "pulls",
    form: "[rate]",
    summary: "Pull and hash images of the load from all nodes.",
    example: ["meridian lab pulls 5/s", "pulls stop ends it"],
  },
];

function defineSubcommand(
  lab: CliCommand,
  session: Session,
  { verb, form, summary, flags = [], example }: LabSubcommand,
): void {
  const command = withOutputOptions(lab.command(`${verb} ${form}`)).description(summary);
  for (const [flag, what] of flags) command.option(flag, what);
  command.examples([example]).action(async () => {
    const { format }: OutputOptions = command.opts();
    const given = flags.map(([flag]) => flag).filter((flag) => command.getOptionValueSource(camelCase(flag)) === "cli");
    const done = await (await runningLab(session)).perform([verb, ...command.args, ...given], session.signal);
    await printResult(session, format, { value: { done }, text: `${done}\n` });
  });
}

/** Returns the name that commander gives to the value of a flag: `oneWay` for `--one-way`. */
function camelCase(flag: string): string {
  return flag.slice(2).replaceAll(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());
}

/** @throws {CliError} unreachable, when no lab runs. */
async function runningLab(session: Session): Promise<LabControl> {
  const { findLab } = await import("./lab-control.ts");
  const control = await findLab(session);
  if (control !== undefined) return control;
  throw new CliError({
    exitCode: EXIT.unreachable,
    what: "no lab is running",
    hint: "meridian lab up --detach starts one",
  });
}
