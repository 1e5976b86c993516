import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import process from "node:process";
import { expect, test } from "vitest";
import { tcpProbe } from "../../../nodes/rpc/client/tcp-probe.ts";
import { NEVER } from "../../support/fixtures/rpc-fixture.ts";
import { reservedPort } from "../../support/reserved-port.ts";

/** A process that listens and prints its port. */
const LISTENER = `
  const server = require("node:net").createServer();
  server.listen(${await reservedPort()}, "127.0.0.1", () => console.log(server.address().port));
`;

async function listener(): Promise<{ readonly child: ChildProcess; readonly address: string }> {
  const child = spawn(process.execPath, ["--eval", LISTENER], { stdio: ["ignore", "pipe", "inherit"] });
  const [port]: readonly unknown[] = await once(child.stdout, "data");
  return { child, address: `127.0.0.1:${String(port).trim()}` };
}

test("the host of a frozen process accepts connections, and that of a dead one does not", async () => {
  const { child, address } = await listener();
  child.kill("SIGSTOP");
  const whileStopped = await tcpProbe(address, NEVER);
  child.kill("SIGKILL");
  await once(child, "exit");

  expect([whileStopped, await tcpProbe(address, NEVER)]).toEqual([true, false]);
});

test("a connection that a proxy accepts and closes at once does not count as a living host", async () => {
  const proxy = createServer((socket) => socket.destroy());
  proxy.listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const address = proxy.address();
  if (address === null || typeof address === "string") throw new Error("a TCP listener has a port");

  expect(await tcpProbe(`127.0.0.1:${address.port}`, NEVER)).toBe(false);
  proxy.close();
});
