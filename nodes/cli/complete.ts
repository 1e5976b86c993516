/** Shell completion, derived from the command definitions so that it stays in sync with them. */
import type { Command } from "commander";

/** The hidden command that the scripts of `meridian completion` call, followed by the words typed so far. */
export const COMPLETE_COMMAND = "__complete";

/** Returns the completions for the last of `words`, which may be empty. */
export function completions(program: Command, words: readonly string[]): readonly string[] {
  const prefix = words.at(-1) ?? "";
  let command = program;
  for (const word of words.slice(0, -1)) command = command.commands.find((inner) => inner.name() === word) ?? command;
  return candidates(command, words.at(-2) ?? "", prefix).filter((candidate) => candidate.startsWith(prefix));
}

function candidates(command: Command, previous: string, prefix: string): readonly string[] {
  const options = command.createHelp().visibleOptions(command);
  const awaitingValue = options.find(({ required, long, short }) => required && [long, short].includes(previous));
  if (awaitingValue !== undefined) return awaitingValue.argChoices ?? [];
  if (prefix.startsWith("-")) return options.flatMap(({ long }) => long ?? []);
  const choices = command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? []);
  return [...command.commands.map((inner) => inner.name()), ...choices];
}
