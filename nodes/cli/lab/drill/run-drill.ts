import { recoveryMs, rtoMs, statsOf } from "../../../../cluster-sim/lab/drill/measures.ts";
import type { DrillResult } from "../../../../cluster-sim/lab/drill/result.ts";
import { type DrillTarget, runSteps, type StepResult } from "../../../../cluster-sim/lab/drill/run-steps.ts";
import type { RequestRecord } from "../../../../cluster-sim/lab/request-log.ts";
import { POLICIES_API } from "../../../../shared/api/policies.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { loadImageName } from "../load-client.ts";
import { check, type DrillRun, rpoOf } from "./expectations.ts";
import { ImageCheck } from "./image-check.ts";
import type { Drill } from "./read-drill.ts";
import { type DrillDeps, Recorder } from "./recorder.ts";

/** How long the result waits for the last requests. */
const SETTLE_MS = 1_000;

export async function runDrill(drill: Drill, deps: DrillDeps, onStep: DrillTarget["onStep"]): Promise<DrillResult> {
  const { lab, signal } = deps;
  if (drill.policy !== undefined) await applyPolicy(drill.policy, deps);
  const recorder = new Recorder(deps);
  const run = { ...deps, recorder, images: new ImageCheck(deps, recorder), before: (await lab.status(signal)).load };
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
  await recorder.settle(SETTLE_MS);
  return await resultOf(drill, steps, run);
}

async function applyPolicy(text: string, { lab, client, signal }: DrillDeps): Promise<void> {
  const node = (await lab.status(signal)).nodes.find(({ state }) => state === "up");
  if (node === undefined) {
    const hint = "meridian lab restart NODE starts one";
    throw new CliError({ exitCode: EXIT.unreachable, what: "no node of the lab is running", where: undefined, hint });
  }
  await client.management(node.registry).request(POLICIES_API.apply, { json: { text } }, signal);
}

async function resultOf(
  drill: Drill,
  steps: readonly StepResult[],
  { recorder, images }: DrillRun,
): Promise<DrillResult> {
  const { requests, faults, lag } = recorder;
  const lost = (await images.missing()).filter(({ isLost }) => isLost);
  const regions = [...new Set(drill.nodes.map(({ region }) => region))].map((region) => {
    const { pushes, pulls } = statsByKind(requests.filter((request) => request.region === region));
    const lags = lag.filter((sample) => sample.region === region).map(({ lagMs }) => lagMs);
    return { region, pushes, pulls, lagMsMax: lags.length === 0 ? undefined : Math.max(...lags) };
  });
  return {
    drill: drill.name,
    passed: steps.every(({ isMet }) => isMet),
    steps,
    startedAt: recorder.startedAt.toISOString(),
    nodes: drill.nodes.map(({ name, region }) => ({ name, region })),
    policy: drill.policy,
    acknowledged: recorder.acknowledged.length,
    lost: lost.map(({ push, error }) => ({
      image: loadImageName(push.tag),
      node: push.node,
      acknowledgedMs: push.endMs,
      error,
    })),
    rpoMs: rpoOf(lost, recorder),
    rtoMs: rtoMs(faults, requests),
    ...statsByKind(requests),
    regions,
    faults: Array.from(faults, (fault, index) => ({
      ...fault,
      recoveryMs: recoveryMs(fault, faults[index + 1], requests),
    })),
    lag,
    requests,
  };
}

function statsByKind(requests: readonly RequestRecord[]): Pick<DrillResult, "pushes" | "pulls"> {
  const { push = [], pull = [] } = Object.groupBy(requests, ({ kind }) => kind);
  return { pushes: statsOf(push), pulls: statsOf(pull) };
}
