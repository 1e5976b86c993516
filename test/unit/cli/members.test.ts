import { expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";

/** Nobody listens there, so exit code 8 shows that the command line was accepted, and that `--server` arrived. */
const NOBODY = "127.0.0.1:1";

test.each([
  `--server ${NOBODY} --keep-key evict ap-1`,
  `evict --dry-run --server=${NOBODY} ap-1 -q`,
  `--dry-run --node us-1 admit ap-1 --server ${NOBODY}`,
  `--region us --expires 2h invite --host a.test us-1 --replace --keep-key --server ${NOBODY}`,
  `--server ${NOBODY} --format json -- drain evict`,
])("members takes its options in any position: %s", async (line) => {
  const { exitCode, err } = await type(["members", ...line.split(" ")]);

  expect({ exitCode, err }).toEqual({ exitCode: 8, err: expect.stringContaining(`${NOBODY} refuses connections`) });
});

test.each([
  ["--dry-run", "--dry-run works only with"],
  ["undrain eu-1 --dry-run", "--dry-run works only with"],
  ["--dry-run invite us-1 --region us --host a.test", "--dry-run works only with"],
  ["--keep-key leave ap-1", "--keep-key works only with"],
  ["--region us drain eu-1", "work only with invite"],
  ["invite us-1 --region us", "needs --region and --host"],
  ["expel ap-1", "expel is not a command of members"],
  ["evict ap-1 us-1", "too many arguments"],
])("members %s exits with 2 before it asks a node", async (line, problem) => {
  const { exitCode, err } = await type(["members", "--server", NOBODY, ...line.split(" ")]);

  expect({ exitCode, err }).toEqual({ exitCode: 2, err: expect.stringContaining(problem) });
});

test.each([
  ["members", []],
  ["members undrain", []],
  ["members drain", ["--dry-run"]],
  ["members evict", ["--dry-run", "--keep-key"]],
  ["members invite", ["--region", "--keep-key"]],
])("the help of %s lists only its own options", async (line, options) => {
  const { out } = await type([...line.split(" "), "--help"]);

  expect(out.match(/(?<=^ {2})--(?:region|dry-run|keep-key)/gm) ?? []).toEqual(options);
});
