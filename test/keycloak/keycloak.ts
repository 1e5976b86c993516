/** A real Keycloak on loopback, from the folder that `make keycloak` names. It keeps nothing between runs. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { invariant } from "../../shared/invariant.ts";

export async function startKeycloak(port: number, realm: object): Promise<AsyncDisposable> {
  const home = process.env["MERIDIAN_TEST_KEYCLOAK"];
  invariant(home !== undefined, "make keycloak runs this test");
  await mkdir(join(home, "data/import"), { recursive: true });
  await writeFile(join(home, "data/import/realm.json"), JSON.stringify(realm));
  const flags = `start-dev --import-realm --db dev-mem --http-host 127.0.0.1 --http-port ${port}`;
  const server = spawn(join(home, "bin/kc.sh"), flags.split(" "), {
    // Or it would try the machine's D-Bus.
    env: { ...process.env, DBUS_SYSTEM_BUS_ADDRESS: `unix:path=${join(home, "no-bus")}` },
    stdio: ["ignore", "pipe", "inherit"],
    detached: true,
  });
  const exited = once(server, "close");
  const said: string[] = [];
  for await (const line of createInterface(server.stdout)) {
    said.push(line);
    if (line.includes("Listening on")) break;
  }
  const { pid } = server;
  if (pid === undefined || said.at(-1)?.includes("Listening on") !== true) throw new Error(said.join("\n"));
  server.stdout.resume();
  return {
    [Symbol.asyncDispose]: async () => {
      process.kill(-pid, "SIGKILL");
      await exited;
    },
  };
}
