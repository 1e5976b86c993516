/** The shortest way to one name: HAProxy with the file of `config front`. `one-name.test.ts` has every front and fault. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { meridian } from "../support/clients/cli-workspace.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";
import { WAIT_MS_MAX } from "../support/eventually.ts";
import { reservedPort } from "../support/reserved-port.ts";
import { needs } from "../support/runner/requirements.ts";

test(
  "clients of one name get their own region, and the next nearest once that is killed",
  needs("haproxy"),
  async () => {
    const lab = await startLab();
    onTestFinished(async () => await lab.stop());
    await untilCaughtUp(lab.nodes, WAIT_MS_MAX);
    const port = await reservedPort();
    const [address, file] = [`127.0.0.1:${port}`, join(lab.dataDirectory, "haproxy.cfg")];
    const flags = `--region eu --listen ${address} --shared http://localhost:${port} --server ${lab.node("ap").registry}`;
    await writeFile(file, `${await meridian(`config front haproxy ${flags}`)}\n`);
    const haproxy = spawn("haproxy", ["-f", file], { stdio: "ignore" });
    const exited = once(haproxy, "exit");
    onTestFinished(async () => {
      haproxy.kill("SIGKILL");
      await exited;
    });
    const answeringNode = async () => (await fetch(`http://${address}/v2/`)).headers.get("meridian-node");
    const [client, layer] = [new RegionClient({ registry: address, ops: address }), randomBytes(100_000)];
    await expect.poll(answeringNode).toBe("eu-1");
    const digest = await client.pushImage("app", ["v1"], [layer]);
    await meridian(`wait ${address}/app:v1 --regions us --level resident`);

    await lab.node("eu").kill();

    await expect.poll(answeringNode).toBe("us-1");
    expect(await client.digestOf("app", "v1")).toBe(digest);
    expect(await client.pullBlob("app", sha256(layer))).toMatchObject({ isIntact: true });
  },
);
