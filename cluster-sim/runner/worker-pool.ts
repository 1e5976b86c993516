/**
 * Runs many stories, one after the other on this thread or on several threads at once. A run is a function of its
 * story, so neither the thread nor the order matters.
 */
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { Worker } from "node:worker_threads";
import { isJsonObject } from "../../shared/encoding/json.ts";
import { invariant } from "../../shared/invariant.ts";
import { EventLog } from "../network/event-log.ts";
import { diagramOf } from "../report/diagram.ts";
import type { Story } from "../stories/story.ts";
import type { RunOptions, RunSpec } from "./command-line.ts";
import { type RunOutcome, runStory } from "./run.ts";
import { parseStory } from "./story-file.ts";

export type RunResult = { readonly spec: RunSpec; readonly outcome: RunOutcome };

/**
 * Runs all stories and yields each outcome as it comes; with `isFirst`, stops after the first that fails.
 * @throws {StoryFileError}
 */
export async function* runAll(options: RunOptions): AsyncGenerator<RunResult, void> {
  const all = options.jobs === 1 || options.specs.length === 1 ? runHere(options) : runOnThreads(options);
  for await (const result of all) {
    yield result;
    if (options.isFirst && result.outcome.findings.length > 0) return;
  }
}

/** Runs one story. With `isTwice`, runs it again and reports any difference as a finding. @throws {StoryFileError} */
export async function runOne(spec: RunSpec, { isTwice, svg }: RunOptions): Promise<RunOutcome> {
  const story = storyOf(spec);
  const eventLog = svg === undefined ? undefined : new EventLog();
  const outcome = await runStory(story, { eventLog });
  if (svg !== undefined && eventLog !== undefined) writeFileSync(svg, diagramOf(story, eventLog, outcome));
  if (!isTwice) return outcome;
  const again = await runStory(story);
  if (again.traceHash === outcome.traceHash) return outcome;
  const at = outcome.lines.findIndex((line, index) => line !== again.lines[index]);
  const what = `the second run was another, from line ${at}: ${outcome.lines[at]} | ${again.lines[at]}`;
  return { ...outcome, findings: [...outcome.findings, { invariant: "I26 determinism", what }] };
}

function storyOf(spec: RunSpec): Story {
  return "file" in spec ? parseStory(readFileSync(spec.file, "utf8")) : spec.story();
}

async function* runHere(options: RunOptions): AsyncGenerator<RunResult, void> {
  for (const spec of options.specs) yield { spec, outcome: await runOne(spec, options) };
}

async function* runOnThreads(options: RunOptions): AsyncGenerator<RunResult, void> {
  const { specs, args } = options;
  const jobs = Math.min(options.jobs, specs.length);
  const workers = Array.from({ length: jobs }, () => {
    return new Worker(new URL("./story-thread.ts", import.meta.url), { argv: [...args] });
  });
  let next = 0;
  const running = new Map<Worker, Promise<readonly [Worker, RunResult]>>();
  const give = (worker: Worker): void => {
    running.delete(worker);
    const spec = specs[next];
    if (spec === undefined) return;
    running.set(worker, resultFrom(worker, spec));
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- Node's message ports know no origin
    worker.postMessage(next);
    next += 1;
  };
  try {
    for (const worker of workers) give(worker);
    while (running.size > 0) {
      const [worker, result] = await Promise.race(running.values());
      give(worker);
      yield result;
    }
  } finally {
    for (const worker of workers) await worker.terminate();
  }
}

async function resultFrom(worker: Worker, spec: RunSpec): Promise<readonly [Worker, RunResult]> {
  const messages: readonly unknown[] = await once(worker, "message");
  const [outcome] = messages;
  invariant(isOutcome(outcome), "a thread sends what it has come to");
  return [worker, { spec, outcome }];
}

/** A rough check is enough, because the threads of this file send nothing but what `runOne` returned. */
function isOutcome(message: unknown): message is RunOutcome {
  return isJsonObject(message) && "traceHash" in message;
}
