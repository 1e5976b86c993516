/** `access apply` through a proxy that refuses chosen requests. */
import { once } from "node:events";
import { createServer, type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { afterAll, beforeEach, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { ADMIN_PASSWORD, startSecuredNode } from "./secured-node.ts";

const node = await startSecuredNode();
afterAll(node.stop);

let refusalOf: ((incoming: IncomingMessage) => number | undefined) | undefined;
const proxy = createServer((incoming, response) => {
  const status = refusalOf?.(incoming);
  if (status !== undefined) return void response.writeHead(status).end();
  const { method, url: path, headers } = incoming;
  const forwarded = request({ host: "127.0.0.1", port: node.client.port, method, path, headers }, (reply) => {
    reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers));
  });
  incoming.pipe(forwarded.on("error", () => response.destroy()));
});
const port = await reservedPort();
await once(proxy.listen(port, "127.0.0.1"), "listening");
afterAll(() => proxy.close().closeAllConnections());

const environment = { MERIDIAN_SERVER: `http://127.0.0.1:${port}`, DOCKER_CONFIG: join(node.folder, "docker") };
await type(["login", "-u", "admin", "--password-stdin"], { environment, input: ADMIN_PASSWORD });
const admin = async (line: string, input = "") => await type(line.split(" "), { environment, input });
const exported = async () => (await admin("access export")).out;

const grantsOn = (match: string): string => `grants:\n  - to: anonymous\n    allow: [pull]\n    match: ${match}\n`;
const fileOf = (word: string): string => `groups:\n  ${word}: [admin]\n${grantsOn(word)}`;
const apply = async (word: string) => await admin("access apply -", `name: one\n${fileOf(word)}`);
/** Two updates of the record, three additions and two removals. */
const WRITES = [0, 1, 2, 3, 4, 5, 6];

beforeEach(async () => {
  refusalOf = undefined;
  await apply("old");
});

test.for(WRITES.flatMap((writes) => ["new", "newer"].map((next) => [writes, next] as const)))(
  "after an apply has stopped at write %i, one of the %s file leaves nothing else in force",
  async ([writes, next]) => {
    let writesLeft = writes;
    refusalOf = ({ method }) => {
      if (method === "POST") writesLeft -= 1;
      return writesLeft < 0 ? 400 : undefined;
    };
    expect(await apply("new")).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining("another run does the rest"),
    });
    refusalOf = undefined;

    await apply(next);

    expect(await exported()).toBe(fileOf(next));
  },
);

test("without the records, a file with a name changes nothing, and one that only adds is applied", async () => {
  refusalOf = ({ url }) => (url === "/api/v1/access/files" ? 404 : undefined);

  expect(await apply("new")).toMatchObject({ exitCode: 3 });
  expect(await exported()).toBe(fileOf("old"));

  expect((await admin("access apply -", grantsOn("added"))).out).toBe("1 change applied\n");
  await admin("access revoke anonymous pull added");
});
