/** A drill: faults at given times, and what must hold after them. docs/reference/lab.md describes the file. */
import { Type } from "typebox";
import { isJsonArray, isJsonObject } from "../../../shared/encoding/json.ts";
import { parseDuration } from "../../../shared/units.ts";
import { checkedString, closedObject } from "../../../shared/yaml/fields.ts";
import { expectNodes, LabCommandError, parseLabCommand } from "../lab-command.ts";
import { LAB_NODES_MAX, type NamedNode, parseTopology, UnknownNodeError } from "../topology.ts";
import { type Expectation, parseExpectation } from "./expectation.ts";

const STEPS_MAX = 1_000;
const WITHIN_MS_DEFAULT = 30_000;

export const DrillFileSchema = closedObject({
  name: Type.Optional(Type.Unknown()),
  topology: Type.Optional(
    checkedString(
      (text) => parseTopology(regionsIn(text)) !== undefined,
      `regions such as eu:3,us,ap, with at most ${LAB_NODES_MAX} nodes`,
    ),
  ),
  policy: Type.Optional(Type.Object({})),
  policyFile: Type.Optional(Type.String({ minLength: 1 })),
  steps: Type.Array(Type.Unknown(), { minItems: 1, maxItems: STEPS_MAX }),
});

export type DrillStep = {
  /** Since the start of the drill. */
  readonly atMs: number | undefined;
  /** Since the end of the step before. */
  readonly afterMs: number | undefined;
} & (
  | { readonly kind: "command"; readonly words: readonly string[] }
  | { readonly kind: "expect"; readonly expectation: Expectation; readonly withinMs: number }
);

export class StepError extends Error {
  override readonly name = "StepError";
  readonly index: number;

  constructor(index: number, cause: Error) {
    super(`step ${index + 1}: ${cause.message}`, { cause });
    this.index = index;
  }
}

export function regionsIn(topology: string): readonly string[] {
  return topology.match(/[^\s,]+/g) ?? [];
}

/** Returns the regions whose clients the steps measure. */
export function clientRegionsOf(steps: readonly DrillStep[]): readonly string[] {
  const expectations = steps.flatMap((step) => (step.kind === "expect" ? [step.expectation] : []));
  return [...new Set(expectations.flatMap((expectation) => ("from" in expectation ? (expectation.from ?? []) : [])))];
}

/** Reports whether the steps start pushes of their own. */
export function startsLoad(steps: readonly DrillStep[]): boolean {
  return steps.some(
    (step) => step.kind === "command" && step.words[0] === "load" && step.words[1]?.endsWith("/s") === true,
  );
}

/** @throws {StepError} also when a step names none of `nodes`. */
export function parseSteps(steps: readonly unknown[], nodes: readonly NamedNode[]): readonly DrillStep[] {
  return steps.map((step, index) => {
    try {
      return parseStep(step, nodes);
    } catch (cause) {
      if (cause instanceof LabCommandError || cause instanceof UnknownNodeError) throw new StepError(index, cause);
      throw cause;
    }
  });
}

function parseStep(value: unknown, nodes: readonly NamedNode[]): DrillStep {
  if (!isJsonObject(value)) throw new LabCommandError("write a mapping, such as { at: 5s, cut: eu us }");
  const { at, after, within, expect, ...rest } = value;
  const when = { atMs: durationOf(at, "at"), afterMs: durationOf(after, "after") };
  if (expect !== undefined) {
    const withinMs = durationOf(within, "within") ?? WITHIN_MS_DEFAULT;
    return { ...when, kind: "expect", expectation: parseExpectation(expect, rest, nodes), withinMs };
  }
  if (within !== undefined) throw new LabCommandError("within belongs to expect");
  const { image, ...command } = rest;
  const entries = Object.entries(command);
  if (entries.length !== 1) throw new LabCommandError(`a step does one thing, not ${entries.length}`);
  if (image !== undefined && !("load" in command)) throw new LabCommandError("image belongs to load");
  const words = entries.flatMap(([verb, argument]) => [verb].concat(wordsOf(argument), imagesOf(image)));
  expectNodes(parseLabCommand(words), nodes);
  return { ...when, kind: "command", words };
}

/** Accepts `eu us`, a list of such words, or nothing at all. */
function wordsOf(argument: unknown): readonly string[] {
  if (argument === null || argument === true) return [];
  if (typeof argument === "string") return argument.match(/\S+/g) ?? [];
  if (isJsonArray(argument)) return argument.map(String);
  throw new LabCommandError("write words, such as cut: eu us");
}

function imagesOf(value: unknown): readonly string[] {
  if (value === undefined) return [];
  const images = typeof value === "string" || isJsonArray(value) ? wordsOf(value) : [];
  if (images.length === 0) throw new LabCommandError('image takes a name, such as "prod/app:v*", or a list of names');
  return images;
}

function durationOf(value: unknown, key: string): number | undefined {
  if (value === undefined) return undefined;
  const ms = typeof value === "string" ? parseDuration(value) : undefined;
  if (ms === undefined) throw new LabCommandError(`${key} takes a duration, such as 5s`);
  return ms;
}
