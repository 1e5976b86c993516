import { readText } from "../tidy/source-file.ts";

/** Reports whether a title in the file begins with these words. `file` is a path below `test/`, without `.test.ts`. */
export function hasTest(file: string, firstWords: string): boolean {
  // A title follows `test(`, or the `)(` of `test.each(…)(`.
  const title = new RegExp(`(?:\\btest|\\))\\(\\s*["\`]${RegExp.escape(firstWords)}`);
  return title.test(readText(`test/${file}.test.ts`));
}
