import { execFileSync } from "node:child_process";
import { mkdtempDisposable, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { NodeProcess } from "../../../cluster-sim/lab/node-process.ts";
import { START_FILE } from "../../../shared/package-files.ts";
import { type } from "../../support/clients/cli-session.ts";
import { reservedPort } from "../../support/reserved-port.ts";

const PASSWORD = "a-long-test-password";
const COMMAND = [process.execPath, `--import=${import.meta.resolve("./stall-disk.mjs")}`, fileURLToPath(START_FILE)];
const SLOW = { timeout: 180_000 };

test("a process whose every call to the disk hangs turns red, logs in a user, and tells its status", SLOW, async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-stall-"));
  await using cleanUp = new AsyncDisposableStack();
  const at = (name: string): string => join(folder.path, name);
  const [registry, peer, ops] = await Promise.all([0, 1, 2].map(async () => `127.0.0.1:${await reservedPort()}`));
  const files = { config: at("config.json"), log: at("log"), fullDiskMarker: at("full") };
  const config = { node: "eu-1", region: "eu", data: at("data"), listen: { registry, peer, ops } };
  await writeFile(files.config, JSON.stringify({ ...config, auth: { adminPasswordFile: at("password") } }));
  await writeFile(at("password"), PASSWORD);
  execFileSync("mkfifo", [at("pipe")]);
  const node = new NodeProcess("eu-1", files, `${ops}`, COMMAND);
  cleanUp.defer(async () => await node.kill());
  await node.start();
  const check = async (path: string): Promise<string> => await (await fetch(`http://${ops}/${path}`)).text();
  await expect.poll(async () => await check("healthz/region"), SLOW).toBe("ok\n");

  await writeFile(at("stall"), "");
  await expect.poll(async () => await check("healthz/region"), SLOW).toContain("cannot commit metadata");
  const environment = {
    MERIDIAN_SERVER: `http://${registry}`,
    DOCKER_CONFIG: at("docker"),
    XDG_CONFIG_HOME: at("xdg"),
  };
  const login = await type(["login", `http://${registry}`, "-u", "admin", "--password-stdin"], {
    environment,
    input: PASSWORD,
  });
  const status = await type(["status"], { environment });

  expect([login.exitCode, status.err, await check("readyz")]).toEqual([0, "", "ok\n"]);
  expect(status.out).toContain("eu-1 refuses pushes: it cannot commit metadata: its disk does not answer");
  await expect
    .poll(async () => await readFile(files.log, "utf8"))
    .toContain("an operation that clients need has stalled");
  await rm(at("stall"));
  await expect.poll(async () => await check("healthz/region"), SLOW).toBe("ok\n");
});
