import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { configWarnings } from "../../../shared/config/warnings.ts";
import { type } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { startSecuredNode } from "../accounts/secured-node.ts";
import { expectImages, pushImage, REPO } from "../storage/images.ts";

const folder = await temporaryFolder();
const environment = { DOCKER_CONFIG: folder.path };
const follow = { url: "https://hub.test" };
let folders = 0;

afterAll(async () => await folder.remove());

function newData(): string {
  folders += 1;
  return join(folder.path, String(folders));
}

async function meridian(line: string, input = "") {
  return await type(line.split(" "), { environment, input });
}

async function statusOf(address: string, path: string, method = "GET"): Promise<number> {
  const response = await fetch(`http://${address}${path}`, { method });
  await response.arrayBuffer();
  return response.status;
}

test("an edge serves the hub's images by their names, refuses changes to them, and lists the hub after itself", async () => {
  await using hub = await startConfiguredNode({ data: newData() });
  await pushImage(hub.client, "v1");
  await using edge = await startConfiguredNode({ data: newData(), follow: { url: `http://${hub.registry}` } });

  await expectImages(edge.client, ["v1"]);
  expect(await statusOf(edge.registry, `/v2/${REPO}/manifests/v1?ns=${hub.registry}`)).toBe(200);
  expect(edge.peer).toBe("none");
  for (const line of [`push sample:a ${edge.registry}/a:v1`, `rm ${edge.registry}/${REPO}:v1`]) {
    expect((await meridian(line)).err).toContain(`read-only: it is an edge of http://${hub.registry}`);
  }
  const policy = 'quotas: [{ match: "**", size: 1GiB }]';
  expect((await meridian(`policy apply - --server ${edge.registry}`, policy)).err).toContain("edge without accounts");
  expect((await meridian(`upstream status --server ${edge.registry}`)).out).toContain(`\n${hub.registry} `);
  expect((await meridian(`config client containerd --server ${edge.registry}`)).out).toBe(
    `# /etc/containerd/certs.d/${hub.registry}/hosts.toml
server = "http://${hub.registry}"

[host."http://${edge.registry}"]
capabilities = ["pull", "resolve"]
dial_timeout = "3s"

[host."http://${hub.registry}"]
capabilities = ["pull", "resolve", "push"]
dial_timeout = "3s"
`,
  );
});

test("the administrator of an edge with accounts can set its policy and delete its copies, but not push", async () => {
  await using hub = await startConfiguredNode({ data: newData() });
  await pushImage(hub.client, "v1");
  await using edge = await startSecuredNode({ config: { follow: { url: `http://${hub.registry}` } } });
  const path = `/v2/${REPO}/manifests/v1`;
  await eventually(async () => (await edge.admin.get(path)).status === 200);

  const replies = [
    await edge.admin.api("PUT", "policies", { text: 'quotas: [{ match: "**", size: 1GiB }]' }),
    await edge.admin.delete(path),
    await edge.admin.api("POST", `repositories/${REPO}/tags/v1/rollback`, {}),
  ];

  expect(replies.map(({ status }) => status)).toEqual([200, 202, 405]);
  expect((await edge.admin.send("POST", `/v2/${REPO}/blobs/uploads/`)).status).toBe(405);
  expect(await statusOf(hub.registry, path)).toBe(200);
});

test("a read-only member replicates, refuses writes, and leaves a front's clients to one that takes them", async () => {
  const advertise = { shared: "http://registry.test" };
  await using eu = await startConfiguredNode({ data: newData(), advertise });
  const keys = { data: newData(), node: "us-1", region: "us", advertise };
  await using us = await startConfiguredNode({ ...keys, join: [eu.peer], readOnly: true });
  await pushImage(eu.client, "v1");
  await eventually(async () => (await statusOf(us.registry, `/v2/${REPO}/manifests/v1`)) === 200);
  await eventually(async () => (await meridian(`members --server ${eu.registry}`)).out.includes("read-only"));

  await expectImages(us.client, ["v1"]);
  const atUs = `--server ${us.registry}`;
  for (const line of [`push sample:a ${us.registry}/a:v1`, `rm ${us.registry}/${REPO}:v1`, `policy apply - ${atUs}`]) {
    expect((await meridian(line, "quotas: []")).err, line).toContain("read-only: it has readOnly: true");
  }
  expect(await meridian(`policy plan - ${atUs}`, "quotas: []")).toMatchObject({ exitCode: 0 });
  await eventually(async () => (await statusOf(us.ops, "/healthz/region")) === 503);
  await eventually(async () => (await statusOf(us.ops, "/healthz/serving")) === 200);
  expect([await statusOf(us.ops, "/readyz"), await statusOf(eu.ops, "/healthz/region")]).toEqual([200, 200]);
  const fromEu = `--server ${eu.registry} --region us`;
  expect((await meridian(`config client containerd ${fromEu}`)).out).toContain(
    `server = "http://${eu.registry}"\n\n[host."http://${us.registry}"]\ncapabilities = ["pull", "resolve"]\n`,
  );
  const nginx = await meridian(`config front nginx ${fromEu}`);
  expect([nginx.out.includes(us.registry), nginx.err]).toEqual([false, expect.stringContaining("left out: us-1")]);

  await eu.stop();
  await eventually(async () => (await statusOf(us.ops, "/healthz/region")) === 200);
  await us.stop();
  await expect(startConfiguredNode({ ...keys, follow })).rejects.toThrow("belongs to a member of a cluster");
});

test.for([
  ["--follow hub.test", "--follow: follow.url must be an address"],
  ["--follow https://robot:secret@hub.test", "without a path or credentials"],
  ["--follow https://hub.test --match Shop", "--match: follow.match must be a glob"],
  ["--follow https://hub.test --match a --match b", "Give it once"],
  ["--match shop/**", "url"],
])("serve %s is refused", async ([flags, message]) => {
  const { exitCode, err } = await meridian(`serve ${flags}`);

  expect([exitCode === 0, err.includes("secret"), err]).toEqual([false, false, expect.stringContaining(message ?? "")]);
});

test("an edge without accounts is open to other machines only by `insecure`, and then warns", () => {
  const open = { follow, upstreamAuthFile: "hub.json", listen: { registry: "0.0.0.0:5000" } };
  const insecure = parseNodeConfig({ ...open, insecure: true });

  expect(parseNodeConfig(open)).toMatchObject({ problems: [{ path: ["listen", "registry"] }] });
  expect(parseNodeConfig({ follow, join: ["eu.test:7000"] })).toMatchObject({ problems: [{ path: ["join"] }] });
  expect(insecure.kind === "valid" && configWarnings(insecure.config)).toEqual([
    expect.stringContaining("whoever reaches 0.0.0.0:5000 can pull the private images of hub.test"),
  ]);
});
