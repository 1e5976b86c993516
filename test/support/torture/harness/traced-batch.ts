/** Reads a batch of the journal from the text that strace prints for its write. */
import { decodeBatch, HEADER_BYTES } from "../../../../nodes/storage/kv/journal-record.ts";

const WRITE = /^[^"]*"(?<text>.*)", \d+, (?<offset>\d+)$/;
const ESCAPE = /\\(?:([0-7]{1,3})|(.))/g;
const CONTROLS: Readonly<Record<string, string>> = { t: "\t", n: "\n", v: "\v", f: "\f", r: "\r" };

/** `args` are those of a `pwrite64` to a segment. @throws when they do not show a whole record. */
export function keysWrittenBy(args: string): readonly string[] {
  const { text, offset } = WRITE.exec(args)?.groups ?? {};
  if (text === undefined) throw new Error(`the recording shows only a part of a record: ${args.slice(0, 200)}`);
  // A segment begins with a record that is no batch.
  if (offset === "0") return [];
  const record = text.replaceAll(ESCAPE, (_, octal: string | undefined, other: string) =>
    octal === undefined ? (CONTROLS[other] ?? other) : String.fromCodePoint(Number.parseInt(octal, 8)),
  );
  const { writes } = decodeBatch(Buffer.from(record, "latin1").subarray(HEADER_BYTES));
  return writes.map(({ key }) => Buffer.from(key).toString("latin1"));
}
