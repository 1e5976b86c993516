import { Option } from "commander";
import type { RegionLossJson } from "../../../shared/api/region-loss.ts";
import { formatDuration, pluralize } from "../../../shared/format.ts";
import { type CliCommand, type ConfirmOptions, durationOf, serverCommand } from "../options.ts";
import { IDLE_MS, LAYER_BYTES, type Probe, prepareProbe, WAIT_MS } from "../probe/prepare-probe.ts";
import { type Step, stepText } from "../probe/report.ts";
import { httpClientFor, resolveServer } from "../remote/connect.ts";
import { ManagementClient } from "../remote/management-client.ts";
import { CliError, EXIT, usageError } from "../terminal/cli-error.ts";
import { note, printResult, warn } from "../terminal/output.ts";
import { createCountLine } from "../terminal/progress.ts";
import { confirm, willAsk } from "../terminal/prompt.ts";
import { getEnv, type Session } from "../terminal/session.ts";
import { formatLines } from "../terminal/table.ts";
import { lossLines } from "./loss-text.ts";
import { NodeRoutes } from "./node-routes.ts";
import { assessLoss, expectNoLoss, expectRegion, readAuthority, refusalOf, stepLines } from "./plan.ts";
import { type DrillReport, headlinesOf, reportOf } from "./report/drill-report.ts";
import type { Plan } from "./report/observations.ts";
import { prepareReportFiles, type ReportFiles, writeReport } from "./report/report-files.ts";
import { DrillRun } from "./run-drill.ts";

const FOR_MS = 300_000;

type DrillOptions = ConfirmOptions & {
  readonly region: string;
  readonly through?: string;
  readonly images: string;
  /** In ms. */
  readonly for: number;
  readonly dryRun?: true;
  readonly observe?: true;
  readonly report?: string;
  readonly force?: true;
};

export function define(program: CliCommand, session: Session): void {
  serverCommand(program, "drill")
    .description(
      "Rehearse the loss of a region: say what it would cost, drain its nodes, measure how clients move, check the images in the other regions, undrain, and write a report. If the command is killed, the region is back within a minute. Exits with 1 if the drill does not pass.",
    )
    .requiredOption("--region <region>", "the region whose loss to rehearse")
    .option(
      "--through <repository>",
      "HOST/REPOSITORY at the name that clients use, for the probe's image; without --server and MERIDIAN_SERVER, HOST is also the server",
    )
    .option("--images <glob>", "the images that must survive: REPOSITORIES or REPOSITORIES:TAGS", "**")
    .addOption(
      new Option("--for <duration>", "how long to drain or observe")
        .argParser(durationOf)
        .default(FOR_MS, formatDuration(FOR_MS)),
    )
    .option(
      "--dry-run",
      "only say what the loss would cost; needs only view; exits with 6 if an image would be lost, with 3 if none is selected, and with 8 if a member cannot be asked",
    )
    .addOption(new Option("--observe", "drain nothing, and measure while you stop the region").conflicts("dryRun"))
    .option("--report <file>", "the HTML report, with the JSON beside it; else drill-REGION-TIME.html")
    .yesOption("begin without asking; needed without a terminal")
    .option("--force", "begin although another region's node is silent, or never rules would refuse clients that move")
    .examples([
      ["meridian drill --region eu --images 'prod/**' --dry-run", "changes nothing"],
      ["meridian drill --region eu --through registry.example.com/probe", "a planned failover"],
      ["meridian drill --region eu --through registry.example.com/probe --observe", "you stop eu"],
    ])
    .action(async (options: DrillOptions) => await drill(options, session));
}

async function drill(options: DrillOptions, session: Session): Promise<void> {
  const { region, images, quiet } = options;
  const { signal } = session;
  if (options.observe === true && options.through === undefined) {
    throw usageError("--observe has nothing to measure without --through", "add --through HOST/REPOSITORY");
  }
  const probe = await probeFor(options, session);
  const named = options.server ?? getEnv(session.environment, "MERIDIAN_SERVER") ?? probe?.image.target.base.origin;
  const base = await resolveServer(named, options, session);
  const server = new ManagementClient(base, httpClientFor(options, session));
  const cluster = await server.cluster(signal);
  expectRegion(cluster, region);
  const assess = async () => await assessLoss(server, { region, images }, createCountLine(session, quiet), signal);
  if (options.dryRun === true) return await dryRun(await assess(), options, session);

  const routes = await NodeRoutes.open({ base, cluster, region }, options, session);
  const authority = await readAuthority(server, signal);
  const files = await prepareReportFiles(options.report, region);
  const isDrain = options.observe !== true;
  const plan = { region, isDrain, forMs: options.for, cluster, ...authority, loss: await assess() };
  await agree(plan, formatLines(stepLines(plan, probe?.name, files)), options, session);

  const onLine = (line: string): void => note(session, quiet, line);
  const seen = await new DrillRun({ plan, routes, probe, onLine, interrupt: signal }).run();
  await conclude(reportOf(plan, seen, new Date().toISOString()), files, options, session);
}

async function probeFor(options: DrillOptions, session: Session): Promise<Probe | undefined> {
  if (options.through === undefined) return undefined;
  const onStep = (step: Step): void => {
    if (step.result === "failed") note(session, options.quiet, stepText(step).trimEnd());
  };
  const settings = {
    ...options,
    timeout: Math.min(options.timeout, IDLE_MS),
    wait: WAIT_MS,
    size: LAYER_BYTES,
    onStep,
  };
  return await prepareProbe(options.through, settings, session);
}

async function dryRun(loss: RegionLossJson, { format, quiet }: DrillOptions, session: Session): Promise<void> {
  await printResult(session, format, { value: loss, text: formatLines(lossLines(loss)) });
  note(session, quiet, "nothing was changed");
  expectNoLoss(loss);
}

/** Shows the plan. @throws {CliError} unless the drill may begin, and the user agrees. */
async function agree(plan: Plan, steps: string, { force, yes }: DrillOptions, session: Session): Promise<void> {
  const cost = formatLines(lossLines(plan.loss));
  const refusal = refusalOf(plan, force === true);
  if (refusal !== undefined) {
    session.err.write(cost);
    throw refusal;
  }
  const question = plan.isDrain ? `Drain ${plan.region}?` : "Begin to measure?";
  await confirm(session, question, yes, `${cost}\n${steps}\n`);
  if (yes === true || willAsk(session, yes)) return;
  throw usageError("there is no terminal to ask on; nothing was changed", "add --yes, or --dry-run");
}

async function conclude(report: DrillReport, files: ReportFiles, options: DrillOptions, session: Session) {
  try {
    await writeReport(files, report);
  } finally {
    for (const warning of report.warnings) warn(session, warning);
    await printResult(session, options.format, { value: report, text: summaryOf(report) });
  }
  note(session, options.quiet, `the report is in ${files.html} and ${files.json}`);
  session.signal.throwIfAborted();
  if (report.passed) return;
  const what = report.failures.map(({ message }) => message).join("\n  and ");
  throw new CliError({ exitCode: EXIT.failed, what, hint: `${files.html} has the details` });
}

function summaryOf(report: DrillReport): string {
  const headlines = headlinesOf(report);
  const width = Math.max(...headlines.map(([label]) => label.length)) + 2;
  const figures = headlines.map(([label, value, notes]) => [label.padEnd(width) + value, ...notes].join("  "));
  const limits = ["Not tested:", ...report.notTested.map((text) => `  - ${text}`)];
  const { passed, warnings } = report;
  const caveat = passed && warnings.length > 0 ? `, with ${pluralize(warnings.length, "warning")}` : "";
  return formatLines(["", ...limits, "", ...figures, "", `drill of ${report.region}: ${report.result}${caveat}`]);
}
