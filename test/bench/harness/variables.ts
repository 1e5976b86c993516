import process from "node:process";

/** @throws when the variable is no number above 0. Some shells set SECONDS themselves, beginning at 0. */
export function positive(name: string, otherwise: number): number {
  const value = Number(process.env[name] ?? otherwise);
  if (value > 0) return value;
  throw new Error(`${name}: \`${process.env[name]}\` is no number above 0`);
}

/** Returns those of `all` that the variable names, separated by commas. @throws when it has another name. */
export function chosen<Item extends { readonly name: string }>(
  variable: string,
  all: readonly Item[],
  otherwise = all,
): readonly Item[] {
  const words = process.env[variable]?.split(",");
  if (words === undefined) return otherwise;
  const names = all.map(({ name }) => name);
  const unknown = words.find((word) => !names.includes(word));
  if (unknown !== undefined) throw new Error(`${variable}: \`${unknown}\` is not one of ${names.join(", ")}`);
  return all.filter(({ name }) => words.includes(name));
}
