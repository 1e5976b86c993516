import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Webhook } from "standardwebhooks";
import { expect, onTestFinished, test } from "vitest";

import { createWebhookSender } from "../../../nodes/platform/outbound/webhook-sender.ts";
import { webhookFilesOf } from "../../../nodes/server/superseded/webhooks.ts";
import { SAVED_FORMS, utf16 } from "../../support/fixtures/saved-text.ts";
import { type Scripted, startScriptedServer } from "../../support/servers/scripted-server.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const keyOf = (text: string): string => `whsec_${Buffer.from(text).toBase64()}`;

/** `files` has the content for each key of the configuration. */
async function openSender(files: Record<string, string | Buffer>, reply: Scripted = {}) {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const receiver = await startScriptedServer(() => reply);
  onTestFinished(async () => await receiver[Symbol.asyncDispose]());
  for (const [key, content] of Object.entries(files)) await writeFile(join(path, key), content);
  const url = `http://${receiver.host}/`;
  const paths = Object.fromEntries(Object.keys(files).map((key) => [key, join(path, key)]));
  const [sendWebhook, readFiles] = [createWebhookSender({}), webhookFilesOf([{ url, ...paths }], () => undefined)];
  await readFiles(0);
  const send = async () => {
    const message = { url, id: "1", body: "{}", contentType: "application/json", ...(await readFiles(0)) };
    const answer = await sendWebhook(message, new AbortController().signal);
    const headers = Object.entries(receiver.received.at(-1)?.headers ?? {});
    return { answer, headers: Object.fromEntries(headers.map(([name, value]) => [name, String(value)])) };
  };
  return { path, send };
}

test.each(SAVED_FORMS)("a delivery is authorized, and signed with both keys, from files with %s", async (_, save) => {
  const { send } = await openSender({
    secretFile: save(`${keyOf("new")} \n`),
    previousSecretFile: save("old\n"),
    authorizationFile: save("Bearer token \n"),
  });

  const { headers } = await send();

  expect(headers["authorization"]).toBe("Bearer token");
  expect(["new", "old"].map((key) => new Webhook(keyOf(key)).verify("{}", headers))).toEqual([{}, {}]);
});

test.each([
  ["two lines", Buffer.from("first\r\nsecond\r\n")],
  ["random bytes", Buffer.of(0x9f, 0, 0xff, 0x41)],
  ["UTF-16", utf16("key\r\n")],
  ["UTF-16 with bad base64", utf16("whsec_?")],
])("a key of %s still signs as in earlier releases", async (_, secretFile) => {
  const { headers } = await (await openSender({ secretFile })).send();

  expect(new Webhook(keyOf(secretFile.toString().trim())).verify("{}", headers)).toEqual({});
});

test("a new token is used at once, and nothing is sent without one", async () => {
  const { path, send } = await openSender({ authorizationFile: "Bearer old" });

  await writeFile(join(path, "authorizationFile"), "");
  await expect(send()).rejects.toThrow("is empty");
  await writeFile(join(path, "authorizationFile"), "Bearer new");
  expect((await send()).headers["authorization"]).toBe("Bearer new");
});

test.each([
  ["authorizationFile", " \r\n", "is empty"],
  ["authorizationFile", "Bearer a\nb", "has more than one line"],
  ["authorizationFile", "Bearer\u00A0a", "has a character that is not printable ASCII"],
  ["authorizationFile", "Authorization: Bearer a", "must hold the header's value without its name"],
  ["previousSecretFile", "\uFEFF\n", "is empty"],
  ["secretFile", "whsec_a?", "has no valid base64 after whsec_"],
])("%s with %j is refused: it %s", async (key, content, problem) => {
  await expect(openSender({ [key]: content })).rejects.toThrow(new RegExp(`${key} ${problem}$`));
});

test.each(["120", "Thu, 01 Jan 2026 00:02:00 GMT"])("Retry-After: %s is passed on", async (value) => {
  const headers = { "retry-after": value, date: "Thu, 01 Jan 2026 00:00:00 GMT" };
  const { send } = await openSender({}, { status: 429, headers });

  expect((await send()).answer).toEqual({ status: 429, retryAfterMs: 120_000 });
});
