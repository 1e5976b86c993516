import { describe, expect, test } from "vitest";
import { keptInputs } from "../support/fuzz/corpus.ts";
import { fuzz } from "../support/fuzz/fuzzer.ts";
import { TooSlowError } from "../support/fuzz/run-input.ts";
import { effort } from "../support/runner/effort.ts";
import { FUZZ_TARGETS } from "./targets.ts";

/** Number of inputs tried beyond the corpus, so that a newly broken parser is noticed without a long fuzzing run. */
const FRESH_RUNS = effort(200, 3_000);

describe("every parser", () => {
  test.each(FUZZ_TARGETS.map((target) => [target.name, target] as const))(
    "returns a value or refuses the input, whatever it is: %s",
    async (name, target) => {
      const corpus = keptInputs(name);

      const { finding } = await fuzz(target, { seed: 1, corpus, goesOn: (runs) => runs < corpus.length + FRESH_RUNS });

      expect(corpus.length).toBeGreaterThan(0);
      expect(finding).toBeUndefined();
    },
  );
});

describe("the fuzzer", () => {
  /** Fails only when the input begins with four particular bytes, which chance alone hits once in billions. */
  function failsBehindManyChecks(input: Uint8Array): void {
    if (input[0] !== 0xc0) return;
    if (input[1] !== 0xff) return;
    if (input[2] !== 0xee) return;
    if (input[3] !== 0x13) return;
    throw new Error("found");
  }
  const target = { name: "secret", dictionary: [], bytesMax: 16, run: failsBehindManyChecks };
  const isCounted = (url: string): boolean => url.includes("/test/fuzz/corpus.test.ts");

  test("gets past nested checks guided by code coverage, and shrinks the failing input", async () => {
    const { finding } = await fuzz(target, { seed: 1, corpus: [], goesOn: (runs) => runs < 400_000, isCounted });

    expect(finding).toEqual({
      input: Uint8Array.of(0xc0, 0xff, 0xee, 0x13),
      error: new Error("found"),
    });
  });

  test("reports an input that takes more processor time than its target allows", async () => {
    const slow = Buffer.from(`${"a".repeat(24)}!`);
    const run = (input: Uint8Array): void => void /^(?:a|\w)*$/.test(Buffer.from(input).toString());

    const { finding } = await fuzz({ ...target, run, cpuMsMax: 15 }, { seed: 1, corpus: [slow], goesOn: () => false });

    expect(finding).toEqual({ input: slow, error: expect.any(TooSlowError) });
  });

  test("finds nothing without code coverage", async () => {
    const blind = {
      seed: 1,
      corpus: [],
      goesOn: (runs: number) => runs < effort(5_000, 50_000),
      isCounted: () => false,
    };

    expect((await fuzz(target, blind)).finding).toBeUndefined();
  });
});
