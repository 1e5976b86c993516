import { describe, expect, test } from "vitest";

import { CONFIG_SCHEMA } from "../../../../shared/config/sections.ts";
import { parseDocuments, TooManyValuesError } from "../../../../shared/yaml/parse-documents.ts";
import { formatDiagnostic } from "../../../../shared/yaml/problem.ts";
import { readYaml } from "../../../../shared/yaml/read-yaml.ts";

const TEXT = "# Zürich\nnode: eu-1\nlog:\n  level: warn\n";

function read(source: string | Uint8Array): unknown {
  const result = readYaml(source, CONFIG_SCHEMA);
  return result.kind === "valid" ? result.value : result.mistakes.map((mistake) => formatDiagnostic("f", mistake));
}

test.each([
  ["CRLF", TEXT.replaceAll("\n", "\r\n")],
  ["CR", TEXT.replaceAll("\n", "\r")],
  ["a byte order mark", Buffer.from(`\uFEFF${TEXT}`)],
  ["UTF-16LE", Buffer.from(`\uFEFF${TEXT}`, "utf16le")],
  ["UTF-16BE", Buffer.from(`\uFEFF${TEXT}`, "utf16le").swap16()],
  ["Latin-1 in a comment", Buffer.from(TEXT, "latin1")],
])("a file saved with %s means the same", (_, source) => {
  expect(read(source)).toEqual({ node: "eu-1", log: { level: "warn" } });
});

test.each([
  ["log: { level: INFO }", { log: { level: "info" } }],
  ["insecure: 1\nforceSolo: 0", { insecure: true, forceSolo: false }],
  ["join: us-1:7000", { join: ["us-1:7000"] }],
  ["join:", { join: [] }],
  ["labels: { capacity: 4096 }", { labels: { capacity: 4096 } }],
  ['data: "a\u00A0"', { data: "a\u00A0" }],
  ["", {}],
])("%j is understood", (text, value) => {
  expect(read(text)).toEqual(value);
});

test.each([
  ["closing brackets", "]".repeat(1_000_000), /^f:1: Unexpected flow-seq-end/],
  ["bad escapes", `node: "${"\\q".repeat(500_000)}"`, /^f:1: Invalid escape sequence/],
])("reading stops at the first of countless %s", (_, source, message) => {
  const [document] = parseDocuments(source, {}, { valuesMax: 20 });

  expect(document?.errors.length).toBeLessThan(20);
  expect(read(source)).toEqual(Array.from({ length: 10 }, (): unknown => expect.stringMatching(message)));
});

test.each([",", '""""'])("mistakes that show only in a whole document are bounded by its values: %s", (value) => {
  const errorsIn = (count: number) => parseDocuments(`[${value.repeat(count)}]`, {}, { valuesMax: 100 })[0]?.errors;

  expect(errorsIn(90)).not.toEqual([]);
  expect(() => errorsIn(101)).toThrow(TooManyValuesError);
});

describe("one message names the cause", () => {
  test.each([
    ["a no-break space after a colon", "node: a\nregion:\u00A0eu", /^f:2: .*no-break space/],
    ["no-break spaces as indentation", "log:\n\u00A0\u00A0level: warn", /^f:2: .*no-break space/],
    ["a no-break space after a value", "data: ./data\u00A0", /^f:1: .*no-break space/],
    ["a no-break space in a size", "labels:\n  capacity: 5\u00A0GiB", /^f:2: .*no-break space/],
    ["typographic quotes", "data: “./data”", /^f:1: .*typographic quotes/],
    ["Latin-1 in a value", Buffer.from("data: zürich", "latin1"), /^f:1: .*save the file as UTF-8/],
    ["UTF-16 without a mark", Buffer.from(TEXT, "utf16le"), /^f:2: .*save the file as UTF-8/],
    ["a repeated key", "node: a\nnode: b", /^f:2: Map keys must be unique/],
    ["a pasted code fence", "```yaml\nnode: a\n```", /^f:1: .*code fence/],
    ["deep brackets", `join: ${"[".repeat(100_000)}`, /^f:1: .*more than 64 levels/],
    ["deep lists", "- ".repeat(100_000), /^f:1: .*more than 64 levels/],
    ["a huge file", "#".repeat(2 ** 20 + 1), /^f: .*larger than 1MiB/],
    ["two documents", "node: a\n---\nnode: b", /^f:2: a second document/],
    ["a list that contains itself", "join: &a [*a]", /^f:1: Unresolved alias/],
  ])("of %s", (_, source, message) => {
    expect(read(source)).toEqual([expect.stringMatching(message)]);
  });
});
