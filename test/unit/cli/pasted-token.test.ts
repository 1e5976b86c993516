import { assert, expect, test } from "vitest";
import { isNodeId, isRegion } from "../../../shared/cluster/identity.ts";
import { findToken, formatToken } from "../../../shared/cluster/invitation-token.ts";
import { type } from "../../support/clients/cli-session.ts";

const [issuer, node, region] = ["eu-1", "us-1", "us"];
assert(isNodeId(issuer) && isNodeId(node) && isRegion(region));
const FIELDS = {
  issuer,
  node,
  region,
  url: "https://eu.test",
  host: "us.test",
  caFingerprint: "f".repeat(43),
  secret: "s".repeat(43),
};
const TOKEN = formatToken(FIELDS);
const LINES = TOKEN.match(/.{1,50}/g) ?? [];

test.each([
  ["in backticks", `\`${TOKEN}\``],
  ["in typographic quotes", `“${TOKEN}”.`],
  ["in a code block", `\`\`\`sh\nsudo meridian join '${TOKEN}' --systemd\n\`\`\``],
  ["wrapped", LINES.join("\r\n")],
  ["with invisible breaks", LINES.join("\u200b")],
  ["in a quoted mail", `> Run sudo meridian join\n> ${LINES.join("\n> ")}\n> before noon`],
])("a token is read %s", (_name, text) => {
  expect(findToken(text)).toEqual(FIELDS);
});

test.each([
  ["a line is missing", ["join", ...LINES.slice(0, -1)], "truncated"],
  ["its start is missing", ["join", ...LINES.slice(1)], "not an invitation token"],
  ["it is given as the command", [TOKEN], "not a command"],
  ["it is wrapped, and given as the command", [LINES.join("\n")], "not a command"],
  ["it is given as an option", ["join", `--token=${TOKEN}`], "unknown option"],
  ["another option takes it", ["join", "--ports", LINES.join("\n> ")], "three different ports"],
  ["it is given to another command", ["version", ...LINES], "too many arguments"],
])("the error does not print a token if %s", async (_name, words, reason) => {
  const { exitCode, err } = await type(words);

  expect({ exitCode, err }).toEqual({ exitCode: 2, err: expect.stringContaining(reason) });
  expect(LINES.slice(0, -1).filter((line) => err.includes(line))).toEqual([]);
});
