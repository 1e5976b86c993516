/** The health checks of the registry port, as balancers and strangers meet them. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { RawConnection } from "../../support/clients/raw-http.ts";
import { TestAuthority } from "../../support/fixtures/certificates.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

async function folder(): Promise<string> {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  return path;
}

async function answerOf(url: string): Promise<string> {
  const response = await fetch(url);
  return `${response.status} ${await response.text()}`;
}

test("the registry port answers /healthz/region with any Host or none, and logs it only at debug", async () => {
  const levels = new Set<string>();
  await using node = await startConfiguredNode(
    { data: await folder(), mirrorHosts: ["mirror.test"] },
    (level, event) => {
      if (event === "request") levels.add(level);
    },
  );
  const heads = [
    "GET /healthz/region HTTP/1.0\r\n\r\n",
    "GET /healthz/region HTTP/1.1\r\n\r\n",
    "GET /healthz/region HTTP/1.1\r\nHost: mirror.test\r\n\r\n",
    "GET /healthz/region HTTP/1.1\r\nHost: any.test\r\nAuthorization: Basic Og==\r\n\r\n",
  ];

  for (const head of heads) {
    using connection = await RawConnection.open(node.client.port);
    await connection.write(head);
    const { status, body } = await connection.reply();

    expect([head, status, body.toString()]).toEqual([head, 200, "ok\n"]);
  }
  await expect.poll(() => [...levels]).toEqual(["debug"]);
});

test("only the ops port says why a node with accounts is red", async () => {
  const path = await folder();
  const adminPasswordFile = join(path, "password");
  await writeFile(adminPasswordFile, "correct horse battery");
  const { peers } = await (await TestAuthority.create(path)).configure("eu-1");
  const absent = `127.0.0.1:${await reservedPort()}`;
  const keys = { data: join(path, "data"), peers, auth: { adminPasswordFile }, join: [absent] };
  await using node = await startConfiguredNode(keys);

  expect(await answerOf(`http://${node.registry}/healthz/region?verbose`)).toBe("503 not ready\n");
  expect(await answerOf(`http://${node.registry}/readyz?verbose`)).toBe("200 ok\n");
  expect(await answerOf(`http://${node.ops}/healthz/region`)).toContain(`it waits for ${absent}`);
});
