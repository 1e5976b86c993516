import type { LabStatus } from "../../../../cluster-sim/lab/control.ts";
import { clientRegionsOf, startsLoad } from "../../../../cluster-sim/lab/drill/drill-file.ts";
import { exercisedRules, type ImageTotals } from "../../../../cluster-sim/lab/drill/exercised-rules.ts";
import { type Fault, failuresOf, recoveryMs, rtoMs, statsOf } from "../../../../cluster-sim/lab/drill/measures.ts";
import type { ClientResult, DrillResult } from "../../../../cluster-sim/lab/drill/result.ts";
import { type DrillTarget, runSteps, type StepResult } from "../../../../cluster-sim/lab/drill/run-steps.ts";
import { formatImageName } from "../../../../cluster-sim/lab/load-images.ts";
import type { RequestRecord } from "../../../../cluster-sim/lab/request-log.ts";
import { regionsOf } from "../../../../cluster-sim/lab/topology.ts";
import { POLICIES_API } from "../../../../shared/api/policies.ts";
import { DEFAULT_POLICY, type Policy } from "../../../../shared/policy/policy.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { check, type DrillRun, rpoOf } from "./expectations.ts";
import { ImageCheck } from "./image-check.ts";
import type { Drill } from "./read-drill.ts";
import { type DrillDeps, Recorder } from "./recorder.ts";

/** How long to wait for in-flight requests before computing the result. */
const SETTLE_MS = 1_000;
const CLIENTS_STOP_MS_MAX = 2_000;

export async function runDrill(drill: Drill, deps: DrillDeps, onStep: DrillTarget["onStep"]): Promise<DrillResult> {
  const { lab, signal } = deps;
  if (drill.policy !== undefined) await applyPolicy(drill.policy, deps);
  const policy = await currentPolicy(deps);
  await using cleanup = new AsyncDisposableStack();
  const clientRegions = clientRegionsOf(drill.steps);
  if (clientRegions.length > 0) {
    await lab.setClients(clientRegions, signal);
    // This also runs after Ctrl-C. Errors are ignored, so that they do not hide why the drill ended.
    cleanup.defer(
      async () => await lab.setClients([], AbortSignal.timeout(CLIENTS_STOP_MS_MAX)).catch(() => undefined),
    );
  }
  const recorder = new Recorder(deps);
  const images = new ImageCheck(deps, recorder, policy);
  if (startsLoad(drill.steps)) await lab.resetLoad(signal);
  const initial = await recorder.sampleNodes(0);
  const run = { ...deps, policy, recorder, images, before: initial.load };
  const target: DrillTarget = {
    nowMs: () => recorder.nowMs(),
    perform: async (words) => await recorder.perform(words),
    check: async (expectation, withinMs) => await check(run, expectation, withinMs),
    onStep,
  };

  const done = new AbortController();
  const sampling = recorder.sample(done.signal);
  const steps = await runSteps(drill.steps, target, signal).finally(() => done.abort());
  await sampling;
  await recorder.sampleNodes();
  const hasOpenRequests = !(await recorder.settle(SETTLE_MS));
  return { ...(await resultOf(drill, steps, run)), earlierFaults: faultsIn(initial), hasOpenRequests };
}

function faultsIn({ nodes, links }: LabStatus): readonly string[] {
  return [
    ...nodes.filter(({ state }) => state !== "up").map(({ name, state }) => `${name} is ${state}`),
    ...nodes.filter(({ isDiskFull }) => isDiskFull).map(({ name }) => `${name} has a full disk`),
    ...(links.some(({ isCut, mode }) => isCut || mode !== "pass") ? ["links are cut"] : []),
  ];
}

async function applyPolicy(text: string, { lab, client, signal }: DrillDeps): Promise<void> {
  const node = (await lab.status(signal)).nodes.find(({ state }) => state === "up");
  if (node === undefined) {
    const hint = "meridian lab restart NODE starts one";
    throw new CliError({ exitCode: EXIT.unreachable, what: "no node of the lab is running", hint });
  }
  await client.management(node.registry).request(POLICIES_API.apply, { json: { text } }, signal);
}

/** Reads the lab's current policy, which may be left over from an earlier drill. */
async function currentPolicy({ lab, client, signal }: DrillDeps): Promise<Policy> {
  for (const { state, registry } of (await lab.status(signal)).nodes) {
    // Try each node, because a new one that is partitioned has no policy.
    const policy = state === "up" ? await client.policy(registry, signal).catch(() => undefined) : undefined;
    if (policy !== undefined) return policy;
  }
  return DEFAULT_POLICY;
}

async function resultOf(
  drill: Drill,
  steps: readonly StepResult[],
  { policy, recorder, images }: DrillRun,
): Promise<Omit<DrillResult, "earlierFaults" | "hasOpenRequests">> {
  const { faults, lag, outages, unsentImages, acknowledged } = recorder;
  const requests = recorder.requestsFrom(undefined);
  const lost = (await images.missing()).filter(({ isLost }) => isLost);
  const nowMs = recorder.nowMs();
  const totalsOf = (pushes: readonly RequestRecord[]): ImageTotals => {
    const chosen = new Set(pushes);
    const lostOfThem = lost.filter(({ push }) => chosen.has(push));
    return {
      images: pushes.length,
      deletedByRetention: chosen.intersection(images.expired).size,
      lost: lostOfThem.length,
      rpoMs: rpoOf(lostOfThem, recorder, nowMs),
      isRpoUnbounded: lostOfThem.some(({ push }) => images.isNeverCopied(push)),
    };
  };
  const { rpoMs, isRpoUnbounded } = totalsOf(acknowledged);
  const regions = regionsOf(drill.nodes).map((region) => {
    const { pushes, pulls } = statsByKind(requests.filter((request) => request.region === region));
    const lags = lag.filter((sample) => sample.region === region).map(({ lagMs }) => lagMs);
    return { region, pushes, pulls, lagMsMax: lags.length === 0 ? undefined : Math.max(...lags) };
  });
  const clients = clientRegionsOf(drill.steps).map((from) => clientResultOf(from, recorder.requestsFrom(from), faults));
  return {
    drill: drill.name,
    passed: steps.every(({ isMet }) => isMet),
    steps,
    startedAt: recorder.startedAt.toISOString(),
    nodes: drill.nodes.map(({ name, region }) => ({ name, region })),
    policy: drill.policy,
    omittedSections: drill.omittedSections,
    ...exercisedRules(policy, acknowledged, totalsOf),
    acknowledged: acknowledged.length,
    acknowledgedEarlier: acknowledged.filter(({ endMs }) => endMs < 0).length,
    deletedByRetention: Array.from(images.expired, formatImageName),
    lost: lost.map(({ push, error }) => ({
      image: formatImageName(push),
      node: push.node,
      acknowledgedMs: push.endMs,
      error,
    })),
    rpoMs,
    isRpoUnbounded,
    rtoMs: rtoMs(faults, requests),
    ...statsByKind(requests),
    regions,
    faults: Array.from(faults, (fault, index) => ({
      ...fault,
      recoveryMs: recoveryMs(fault, faults[index + 1], requests),
    })),
    outages,
    unsentImages,
    lag,
    requests,
    clients,
    failures: failuresOf([...requests, ...clients.flatMap((client) => client.requests)]),
  };
}

function clientResultOf(from: string, requests: readonly RequestRecord[], faults: readonly Fault[]): ClientResult {
  return {
    from,
    ...statsByKind(requests),
    rtoMs: rtoMs(faults, requests),
    faults: faults.map((fault, index) => ({
      command: fault.command,
      recoveryMs: recoveryMs(fault, faults[index + 1], requests),
    })),
    requests,
  };
}

function statsByKind(requests: readonly RequestRecord[]): Pick<DrillResult, "pushes" | "pulls"> {
  const { push = [], pull = [] } = Object.groupBy(requests, ({ kind }) => kind);
  return { pushes: statsOf(push), pulls: statsOf(pull) };
}
