import { execFile } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";

import type { LabStatus } from "../../../cluster-sim/lab/control.ts";
import { type } from "../../support/clients/cli-session.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const LAUNCHER_FOLDER = fileURLToPath(new URL("../../../nodes/cli", import.meta.url));

test("a secure lab prints commands that log in and push through its front, runs its load, and refuses a stranger", {
  timeout: 180_000,
}, async () => {
  const folder = await temporaryFolder();
  const environment = { MERIDIAN_LAB_STATE: join(folder.path, "lab.json"), DOCKER_CONFIG: folder.path };
  const env = { ...process.env, ...environment, PATH: `${LAUNCHER_FOLDER}:${process.env["PATH"]}` };
  const shell = async (script: string): Promise<string> =>
    (await promisify(execFile)("sh", ["-ec", script], { env })).stdout;
  const status = async (): Promise<LabStatus> => {
    const parsed: LabStatus = JSON.parse((await type(["lab", "status", "--format", "json"], { environment })).out);
    return parsed;
  };
  onTestFinished(async () => {
    await type(["lab", "down"], { environment });
    await folder.remove();
  });

  const banner = await shell(
    `meridian lab up --secure --front --detach --regions eu,ap --port-base 0 --keep "${folder.path}/my lab"`,
  );
  const printed = await shell(banner.match(/^ {2}(?:export|meridian) .*$/gm)?.join("\n") ?? "");

  expect(printed).toContain("/hello:v1@sha256:");
  const { nodes, fronts = [], dataDirectory } = await status();
  expect(banner).toContain(`clients in ap   https://${fronts[1]?.address} → ap-1\n`);
  expect(printed).toContain(`${fronts[0]?.address}/hello:v1`);
  const asStranger = {
    environment: { DOCKER_CONFIG: dataDirectory, MERIDIAN_CA_FILE: join(dataDirectory, "certs", "ca.crt") },
  };
  expect((await type(["digest", `https://${nodes[1]?.registry}/hello:v1`], asStranger)).exitCode).toBe(4);
  await type(["lab", "load", "5/s"], { environment });
  await expect.poll(async () => (await status()).load.everywhere).toBeGreaterThan(0);
});
