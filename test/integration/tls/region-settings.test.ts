/** What `join` and `status` say about the settings of a region, and `--settings` of `init` and `join`. */
import { existsSync } from "node:fs";
import { appendFile, writeFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { checkSettings, readSettings } from "../../../nodes/cli/setup/settings-file.ts";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { fingerprintSettings } from "../../../shared/config/region-settings.ts";
import { DONE, newMachine, refusal } from "./setup-machine.ts";

const SETTINGS = `refuseDeletes: true
trustedProxies: [192.0.2.77]
webhooks: [{ url: "http://127.0.0.1:1/hook-secret", events: [image.pushed] }]
`;
const DIFFERENCE = "eu-2 differs from eu-1 in trustedProxies, webhooks, refuseDeletes";

/** Starts eu-1 with `SETTINGS`, and invites a node to `region`. */
async function invited(region = "eu") {
  const [first, second] = [await newMachine(), await newMachine()];
  expect(await first.init("--shared registry.example.test")).toMatchObject(DONE);
  await appendFile(first.at("config.yaml"), SETTINGS);
  await first.start();
  await first.ready();
  const invite = async (node: string, to: string): Promise<string> =>
    (await first.run(`members invite ${node} --region ${to} --host 127.0.0.1`)).out;
  const token = await invite(`${region}-2`, region);
  const file = second.at("../settings.yaml");
  const joinWith = async (settings: string) => {
    await writeFile(file, settings);
    return await second.run(`join - --dir ${second.at()} --ports ${second.ports.join()} --settings ${file}`, token);
  };
  const status = async () => {
    await expect.poll(async () => (await first.run("status")).out).toContain("2 of 2 nodes reachable, all nodes agree");
    return (await first.run("status --format json")).out;
  };
  return { first, second, token, file, invite, joinWith, status };
}

test("join and status name the keys in which a node differs from its region, and show no value or fingerprint", async () => {
  const { first, second, token, status } = await invited();

  const joined = await second.join(token);
  await second.start();
  await second.ready();
  const json = await status();

  expect(joined).toMatchObject({ exitCode: 0, err: expect.stringContaining(`warning: ${DIFFERENCE}; `) });
  expect((await first.run("status")).out).toContain(`! ${DIFFERENCE}; `);
  expect(JSON.parse(json)).toMatchObject({
    settingsDifferences: [{ node: "eu-2", from: ["eu-1"], keys: ["trustedProxies", "webhooks", "refuseDeletes"] }],
    alerts: expect.arrayContaining([expect.objectContaining({ kind: "settings-differ", node: "eu-2" })]),
  });
  const parsed = parseNodeConfig(parse(await first.read("config.yaml")));
  const fingerprints = parsed.kind === "valid" ? Object.values(fingerprintSettings(parsed.config)).filter(Boolean) : [];
  expect(fingerprints).toHaveLength(5);
  const shown = joined.out + joined.err + json;
  expect(["192.0.2.77", "hook-secret", ...fingerprints].filter((secret) => shown.includes(secret))).toEqual([]);
});

test("join does not ask for a key that a section has superseded", async () => {
  const { first, second, token } = await invited();
  expect(await first.run("policy apply - --yes --force", "webhooks: []")).toMatchObject({ exitCode: 0 });

  const { err } = await second.join(token);

  expect([err.includes("refuseDeletes"), err.includes("webhooks")]).toEqual([true, false]);
});

test("a node that joins with --settings has them at its first start, beside the keys that join writes", async () => {
  const { second, joinWith, status } = await invited();

  const joined = await joinWith(
    `${SETTINGS}region: eu\npeers: { maxConnections: 2 }\nauth: { htpasswdFile: /dev/null }`,
  );
  await second.start();
  await second.ready();

  expect(joined).toMatchObject({ exitCode: 0, err: "" });
  expect(parse(await second.read("config.yaml"))).toMatchObject({
    ...parse(SETTINGS),
    peers: { maxConnections: 2, tls: { renew: true } },
    auth: { required: true, htpasswdFile: "/dev/null" },
  });
  expect(JSON.parse(await status())).not.toHaveProperty("settingsDifferences");
});

test("after its warning, join can be repeated with the same token and --settings, and keeps the operator's edits", async () => {
  const { second, token, joinWith } = await invited();
  expect((await second.join(token)).err).toContain(DIFFERENCE);
  await appendFile(second.at("config.yaml"), "# mine\nlog: { level: warn }\ntrustedProxies: [10.0.0.1]\n");

  const again = await joinWith(SETTINGS);

  expect(again).toMatchObject({ exitCode: 0, err: expect.not.stringContaining("differs") });
  expect(await second.read("config.yaml")).toContain("# mine\n");
  expect(parse(await second.read("config.yaml"))).toMatchObject({ ...parse(SETTINGS), log: { level: "warn" } });
});

test("regions may differ, and join says so when it cannot compare with a neighbour", async () => {
  const { second, token, invite, status } = await invited("us");

  expect(await second.join(token)).toMatchObject({ exitCode: 0, err: "" });
  const { stop } = await second.start();
  await second.ready();
  expect(JSON.parse(await status())).not.toHaveProperty("settingsDifferences");

  await stop();
  const joined = await (await newMachine()).join(await invite("us-3", "us"));
  expect(joined).toMatchObject({ exitCode: 0, err: expect.stringMatching(/^warning: us-2 did not answer, so .*\n$/) });
});

test("a bad settings file is refused with its line, and leaves no file and the token unused", async () => {
  const { second, token, file, joinWith } = await invited();

  for (const [settings, mistake] of [
    ["webhooks: [", ":1: "],
    ["- refuseDeletes", ": the document must be a mapping"],
    ["log: {}\nrefuseDelete: true", ":2: refuseDelete is not a known key; did you mean refuseDeletes?"],
    ["peers: 3", ":1: peers must be a mapping"],
    ["storage:\n  driver: s3", ":2: storage.driver is s3, which needs storage.s3.bucket"],
    ["follow: { url: https://hub.test }", ": joinFile cannot be used with follow"],
    ["mirrorHosts: [registry.example.test]", ":1: mirrorHosts has registry.example.test"],
    ["node: eu-1", ":1: node comes from the invitation"],
    ["data: /srv", ":1: data comes from --data"],
    ["listen: { peer: 127.0.0.1:1 }", ":1: listen.peer comes from --ports"],
    ["peers: { tls: { keyFile: /dev/null } }", ":1: peers.tls.keyFile comes from --dir"],
    ["upstreamAuthFile: auth.json", ":1: upstreamAuthFile must be an absolute path"],
    [`webhooks:\n- url: https://a.test\n  secretFile: ${file}.absent`, ":3: webhooks.0.secretFile cannot be read"],
  ] as const) {
    expect(await joinWith(settings)).toEqual(refusal(2, `${file}${mistake}`));
  }
  expect(await second.run(`join - --dir ${second.at()} --settings ${file}.absent`, token)).toMatchObject({
    exitCode: 3,
    err: expect.stringContaining(`${file}.absent`),
  });

  expect(existsSync(second.at())).toBe(false);
  expect(await (await newMachine()).join(token)).toMatchObject(DONE);
});

test("init takes the settings too, and the cluster's name, and its node agrees with one that joins", async () => {
  const [first, second] = [await newMachine(), await newMachine()];
  const file = first.at("../settings.yaml");
  await writeFile(file, `${SETTINGS}cluster: acme\nregion: eu\n`);

  expect(await first.init(`--settings ${file}`)).toMatchObject({ exitCode: 0, err: "" });
  await first.start();
  await first.ready();
  const { out: token } = await first.run("members invite eu-2 --region eu --host 127.0.0.1");
  await writeFile(file, SETTINGS);
  const joined = await second.run(
    `join - --dir ${second.at()} --ports ${second.ports.join()} --settings ${file}`,
    token,
  );

  expect(joined).toMatchObject({ exitCode: 0, err: "" });
  expect(parse(await first.read("config.yaml"))).toMatchObject({ ...parse(SETTINGS), peers: { tls: { renew: true } } });
  expect((await first.run("status")).out).toContain("cluster acme, seen from eu-1");
});

test("init refuses a bad settings file with its line, and writes nothing", async () => {
  const machine = await newMachine();
  const file = machine.at("../settings.yaml");

  for (const [settings, mistake] of [
    ["storage:\n  driver: s3", ":2: storage.driver is s3, which needs storage.s3.bucket"],
    ["node: eu-2", ":1: node comes from --node"],
    ["region: us", ":1: region comes from --region"],
    ["advertise: { peer: other.test:7000 }", ":1: advertise.peer comes from --host"],
    ["advertise: { shared: https://other.test }", ":1: advertise.shared comes from --shared"],
    ["auth: { initialPasswordFile: /dev/null }", ":1: auth.initialPasswordFile comes from --dir"],
    ["peers: { tls: { caKeyFile: /dev/null } }", ":1: peers.tls.caKeyFile comes from --dir"],
    ["data: /srv", ":1: data comes from --data"],
  ] as const) {
    await writeFile(file, settings);
    const refused = await machine.init(`--settings ${file}`);

    expect(refused).toEqual(refusal(2, `${file}${mistake}`));
    expect(refused.err).not.toContain("token");
  }
  expect(existsSync(machine.at())).toBe(false);
});

test("with --systemd, the settings must not name a file that the service cannot see", async () => {
  const file = (await newMachine()).at("../settings.yaml");
  await writeFile(file, "upstreamAuthFile: /home/alice/auth.json");
  const settings = await readSettings([file], "join");

  await expect(checkSettings("node: eu-2", settings, true)).rejects.toThrow("hidden from the service");
  await expect(checkSettings("node: eu-2", settings, false)).rejects.toThrow("cannot be read");
});

test("later settings files win key by key: sections are merged, a list is replaced, and null drops a key", async () => {
  const machine = await newMachine();
  const [common, eu] = [machine.at("../common.yaml"), machine.at("../eu.yaml")];
  await writeFile(
    common,
    "refuseDeletes: true\ntrustedProxies: [10.0.0.1]\ngc: { grace: 2h, trash: 3d }\nreadOnly: true\nstorage: { driver: s3 }",
  );
  await writeFile(eu, "trustedProxies: [10.1.0.5]\ngc: { trash: 9d }\nreadOnly: null\nstorage: null");

  expect(await machine.init(`--settings ${common} --settings ${eu}`)).toMatchObject({ exitCode: 0, err: "" });

  const { refuseDeletes, trustedProxies, gc, readOnly, storage } = parse(await machine.read("config.yaml"));
  expect({ refuseDeletes, trustedProxies, gc, readOnly, storage }).toEqual({
    refuseDeletes: true,
    trustedProxies: ["10.1.0.5"],
    gc: { grace: "2h", trash: "9d" },
  });
});

test("a mistake in several settings files is reported in the file whose value counts", async () => {
  const machine = await newMachine();
  const [common, eu] = [machine.at("../common.yaml"), machine.at("../eu.yaml")];
  await writeFile(common, "gc:\n  grace: soon\n  trash: 3d\nstorage:\n  driver: s3");
  await writeFile(eu, "gc: { trash: late }\nstorage: { s3: { bucket: layers } }");

  const { exitCode, err } = await machine.init(`--settings ${common} --settings ${eu}`);

  expect(exitCode).toBe(2);
  expect(err.match(/\S+:\d+: \S+/g)?.toSorted()).toEqual([`${common}:2: gc.grace`, `${eu}:1: gc.trash`]);
  expect(existsSync(machine.at())).toBe(false);
});

test("join warns of another node's advertise.registry, beside the keys that it refuses and without them", async () => {
  const { first, second, joinWith } = await invited();
  const theirs = `https://127.0.0.1:${first.ports[0]}`;
  const warning = `advertise.registry is ${theirs}, but this node is at https://127.0.0.1:${second.ports[0]}`;

  const refused = await joinWith(await first.read("config.yaml"));
  const joined = await joinWith(`${SETTINGS}advertise: { registry: "${theirs}" }`);

  expect(refused).toMatchObject({ exitCode: 2, err: expect.stringContaining(warning) });
  expect(joined).toMatchObject({ exitCode: 0, err: expect.stringContaining(warning) });
  expect(parse(await second.read("config.yaml"))).toMatchObject({ advertise: { registry: theirs } });
});
