/** Stock clients against three regions with TLS, mutual TLS, accounts and wide-area latency. */

import { execFile } from "node:child_process";
import { copyFile, mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type Lab, startLab } from "../../cluster-sim/lab/lab.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { LabAccess } from "../../nodes/cli/lab/lab-access.ts";
import { type } from "../support/clients/cli-session.ts";
import { needs } from "../support/runner/requirements.ts";

const SOON = { timeout: 30_000 };
const PASSWORD = "alices-password";

let lab: Lab;
let access: LabAccess;
let eu: string;
let ap: string;

async function asAdmin(line: string, input = ""): Promise<string> {
  const environment = {
    MERIDIAN_SERVER: `https://${eu}`,
    MERIDIAN_CA_FILE: access.caFile,
    DOCKER_CONFIG: lab.dataDirectory,
  };
  const { exitCode, out, err } = await type(line.split(" "), { environment, input });
  expect(exitCode, err).toBe(0);
  return out.trim();
}

/** Runs a program with the stored logins of `who`, in a folder where `trust/` has the authority's certificate. */
async function run(who: string, line: string): Promise<string> {
  const [program = "", ...words] = line.split(" ");
  const home = join(lab.dataDirectory, who);
  const env = { ...process.env, DOCKER_CONFIG: home, REGISTRY_AUTH_FILE: join(home, "config.json") };
  return (await promisify(execFile)(program, words, { env, cwd: lab.dataDirectory })).stdout.trim();
}

async function addUser(name: string): Promise<void> {
  await asAdmin(`user add ${name} --password-stdin`, PASSWORD);
  await asAdmin(`access grant ${name} pull,push ${name}/**`);
}

beforeAll(async () => {
  lab = await startLab({ configure: async (node, folder) => await new LabAccess(folder).secure(node) });
  await untilCaughtUp(lab.nodes, 60_000);
  access = new LabAccess(lab.dataDirectory);
  [eu, ap] = [lab.node("eu-1").registry, lab.node("ap-1").registry];
  await mkdir(join(lab.dataDirectory, "trust"));
  await copyFile(access.caFile, join(lab.dataDirectory, "trust", "ca.crt"));
  await asAdmin(`login ${eu} -u admin --password-stdin`, await readFile(access.passwordFile, "utf8"));
  await asAdmin("access grant anonymous pull public/**");
  await asAdmin(`push sample:hello ${eu}/public/hello:v1`);
}, 180_000);

afterAll(async () => await lab.stop());

test(
  "skopeo pushes in eu and pulls in ap, until the right is revoked; a stranger gets only the public image",
  needs("skopeo"),
  async () => {
    const copy = "skopeo --insecure-policy copy --src-cert-dir trust --dest-cert-dir trust";
    const pull = async (who: string, repo: string): Promise<string> =>
      await run(who, `${copy} docker://${ap}/${repo}:v1 dir:pulled`).then(() => "pulled", String);
    await addUser("alice");
    await expect(run("alice", `skopeo login --cert-dir trust -u alice -p wrong ${eu}`)).rejects.toThrow(
      "invalid username/password",
    );
    await run("alice", `skopeo login --cert-dir trust -u alice -p ${PASSWORD} ${eu}`);

    await run("alice", `${copy} docker://${eu}/public/hello:v1 docker://${eu}/alice/app:v1`);
    await asAdmin(`wait ${eu}/alice/app:v1 --regions all --level known`);
    await run("alice", `skopeo login --cert-dir trust -u alice -p ${PASSWORD} ${ap}`);

    expect([await pull("alice", "alice/app"), await pull("stranger", "public/hello")]).toEqual(["pulled", "pulled"]);
    expect(await pull("stranger", "alice/app")).toMatch(/unauthorized|authentication required/);
    await asAdmin("access revoke alice pull alice/**");
    await expect.poll(async () => await pull("alice", "alice/app"), SOON).toContain("denied");
  },
);

test("docker pushes in eu and pulls in ap; a stranger gets only the public image", needs("docker"), async () => {
  const [open, pushed, pulled] = [`${ap}/public/hello:v1`, `${eu}/bob/app:v1`, `${ap}/bob/app:v1`];
  onTestFinished(async () => {
    await run("bob", `docker rmi --force ${open} ${pushed} ${pulled}`);
  });
  await addUser("bob");
  await run("stranger", `docker pull ${open}`);
  await run("bob", `docker tag ${open} ${pushed}`);
  await run("bob", `docker login -u bob -p ${PASSWORD} ${eu}`);

  await run("bob", `docker push ${pushed}`);
  await asAdmin(`wait ${pushed} --regions all --level known`);
  await run("bob", `docker rmi ${open} ${pushed}`);
  await run("bob", `docker login -u bob -p ${PASSWORD} ${ap}`);

  await expect(run("stranger", `docker pull ${pulled}`)).rejects.toThrow(/unauthorized|denied/i);
  expect(await run("bob", `docker pull ${pulled}`)).toContain(await asAdmin(`digest ${pushed}`));
});
