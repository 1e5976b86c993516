import process from "node:process";

/** @throws when the variable is no number above 0. Some shells set SECONDS themselves, beginning at 0. */
export function positive(name: string, otherwise: number): number {
  const value = Number(process.env[name] ?? otherwise);
  if (value > 0) return value;
  throw new Error(`${name}: \`${process.env[name]}\` is no number above 0`);
}

/** Returns the names in the variable, separated by commas, if it is set. @throws when one is not `known`. */
export function chosenNames(variable: string, known: readonly string[]): readonly string[] | undefined {
  const names = process.env[variable]?.split(",");
  const unknown = names?.find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Error(`${variable}: \`${unknown}\` is not one of ${known.join(", ")}`);
  return names;
}

/** Returns those of `all` that the variable names. @throws as `chosenNames` does. */
export function chosen<Item extends { readonly name: string }>(
  variable: string,
  all: readonly Item[],
  otherwise = all,
): readonly Item[] {
  const known = all.map(({ name }) => name);
  const names = chosenNames(variable, known);
  return names === undefined ? otherwise : all.filter(({ name }) => names.includes(name));
}
