/** Any number would do. It is fixed, so that the same sources always run the same cases. */
const DEFAULT_SAMPLE = 10_654_616;

/** Returns the number that chooses a run's samples. */
export function sampleNumber(given: string | undefined): number {
  if (given === undefined || given === "") return DEFAULT_SAMPLE;
  if (!/^\d{1,9}$/.test(given)) throw new Error(`SAMPLE: \`${given}\` is not a number of up to nine digits`);
  return Number(given);
}
