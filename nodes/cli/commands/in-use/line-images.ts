/** Finds the images in a plain list, in CSV, and in the tables of docker, podman, nerdctl, crictl, ctr and kubectl. */
import { isDigest } from "../../../../shared/oci/digest.ts";
import { hasVersion, isFullImageName, readImageName } from "../../../../shared/oci/image-spelling.ts";
import { isTag } from "../../../../shared/oci/reference.ts";
import type { Findings } from "./findings.ts";

/** Brackets separate words, except around an IPv6 address. */
const WORD = /(?:\[[\da-f:]+\](?=[:/])|[^\s,;|="'`“”‘’[\]\u200b])+/gi;
const COMMENT = /(?:^|\s)#.*/;
/** A bullet, a count of `uniq -c`, or the key in a line that `grep image:` has found. */
const PREFIX = /^\s*(?:(?:[-*]|\d+)\s+)?(?:"?image(?: ?id)?"?:\s+)?/i;
const NAME_COLUMN = /^(?:REPOSITORY|REF|(?:\w+[ _])?IMAGES?(?:[ _]?NAME)?)$/;
/** A tool's error may name an image, and means that others are absent. */
const ERROR =
  /^\s*(?:error|fatal?|E\d{4})[ :[]|\b(?:cannot|unable to|connection refused|permission denied|timed out) ?\b(?![-./:@])/i;

/** Returns the number of the first line that is an error, or has several words and no image. Nothing after it is read. */
export function findInLines(text: string, findings: Findings): number | undefined {
  const lines = text.split("\n").map((line) => line.replace(COMMENT, "").trimEnd());
  const firstAt = lines.findIndex((line) => line !== "");
  let header: string | undefined;
  for (const [at, line] of lines.entries()) {
    const hasSeveralWords = wordsIn(line).length > 1;
    if (hasSeveralWords && ERROR.test(line)) return at + 1;
    if ((at === firstAt || line === line.toUpperCase()) && isHeader(line)) {
      header = hasSeveralWords ? line : undefined;
      continue;
    }
    // The header of a table without images ends the table before it.
    if (hasSeveralWords && /^[A-Z\s()-]+$/.test(line)) header = undefined;
    const isRow = header !== undefined && readRow(header, line, findings);
    if (!isRow && !readWords(line, findings)) return at + 1;
  }
  return undefined;
}

function isHeader(line: string): boolean {
  return /^[\w\s()/,;|"-]+$/.test(line) && titlesOf(line).some((title) => NAME_COLUMN.test(title));
}

function titlesOf(header: string): readonly string[] {
  return cellsOf(header, header).map((title) => wordsIn(title.toUpperCase()).join(" "));
}

/** Returns false if the row has nothing in a column of names. */
function readRow(header: string, line: string, findings: Findings): boolean {
  const titles = titlesOf(header);
  const cells = cellsOf(header, line).map(wordsIn);
  const names = cells.filter((_, at) => NAME_COLUMN.test(titles[at] ?? "")).flat();
  const [registry, tag, digest] = ["REGISTRY", "TAG", "DIGEST"].map((title) => cells[titles.indexOf(title)]?.[0]);
  for (const name of names) findings.add(name, { registry, tag, digest });
  for (const word of wordsIn(line)) if (isFullImageName(word)) findings.add(word);
  return names.length > 0;
}

/** The cells of an aligned table may be empty or have spaces, so each is the word that begins below its title. */
function cellsOf(header: string, line: string): readonly string[] {
  const delimiter = /[\t,;|]/.exec(header)?.[0];
  if (delimiter !== undefined) return line.split(new RegExp(`[${delimiter}](?=[^"]*(?:"[^"]*"[^"]*)*$)`));
  const titles = [...header.matchAll(/\S+(?: ID\b)?/g)];
  if (line === header) return titles.map(([title]) => title);
  const words = new Map(line.matchAll(/\S+/g).map(({ 0: word, index }) => [index, word]));
  const isAligned = titles.every(({ index }) => !/^\S\S/.test(` ${line}`.slice(index)));
  return !isAligned && words.size === titles.length
    ? [...words.values()]
    : titles.map(({ index }) => words.get(index) ?? "");
}

/** Returns false if there are several words, and none is clearly an image. */
function readWords(line: string, findings: Findings): boolean {
  const words = wordsIn(line.replace(PREFIX, ""));
  const [first = "", second] = words;
  if (words.length === 1) findings.add(first);
  if (words.length <= 1) return true;

  const names = words.filter(isClearName);
  const digest = names.length === 1 ? words.find(isDigest) : undefined;
  // The second word is a tag in `docker images` without its header, but may be anything else. Both are protected.
  if (names[0] === first && second !== undefined && isTag(second)) findings.add(first, { tag: second, digest });
  for (const name of names) findings.add(name, { tag: line.includes("<none>") ? "<none>" : undefined, digest });
  for (const word of words) if (!names.includes(word) && word !== digest) findings.skipped.add(word);
  return names.length > 0;
}

/** A time or an address with a port would also parse as a name with a tag. */
function isClearName(word: string): boolean {
  const name = readImageName(word);
  return name !== undefined && (name.registry !== undefined || hasVersion(name)) && /[a-z]/.test(name.repo);
}

function wordsIn(text: string): readonly string[] {
  return text.match(WORD) ?? [];
}
