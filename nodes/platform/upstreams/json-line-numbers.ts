/** Finds 1-based line numbers in JSON text, for error messages that must not quote its secrets. */

/** `JSON.parse` gives no position for some errors, so this bisects for the first line that makes the prefix invalid. */
export function lineOfSyntaxError(text: string): number {
  const lines = text.trimEnd().split("\n");
  let [first, last] = [1, lines.length];
  while (first < last) {
    const middle = Math.floor((first + last) / 2);
    if (isValidPrefix(`${lines.slice(0, middle).join("\n")}\n`)) first = middle + 1;
    else last = middle;
  }
  return first;
}

function isValidPrefix(start: string): boolean {
  try {
    JSON.parse(start);
    return true;
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause;
    return cause.message.startsWith("Unexpected end") || cause.message.includes(`at position ${start.length} `);
  }
}

/** Returns the line of the last of the nested `keys`. */
export function lineOfKey(text: string, keys: readonly string[]): number {
  const at = keys.reduce((from, key) => Math.max(from, text.indexOf(JSON.stringify(key), from)), text.search(/\S/));
  return text.slice(0, at).split("\n").length;
}
