/** `meridian members` against three real nodes. Each test goes on where the last one ended. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Lab, startLab } from "../../../cluster-sim/lab/lab.ts";
import { Load } from "../../../cluster-sim/lab/load.ts";
import { createLoadClient } from "../../../nodes/cli/lab/load-client.ts";
import { type Typed, type, typeDrill } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

let lab: Lab;
let remove: () => Promise<void>;
let folder: string;

beforeAll(async () => {
  ({ path: folder, remove } = await temporaryFolder());
  lab = await startLab({ latencies: "none", configuration: { labels: { zone: "rack-7", costClass: "cheap" } } });
  await knownAs("us", { "eu-1": "alive", "us-1": "alive", "ap-1": "alive" });
});

afterAll(async () => {
  await lab.stop();
  await remove();
});

function at(region: string): string {
  return lab.node(region).registry;
}

type Shown = {
  readonly node?: string;
  readonly self: boolean;
  readonly status?: string;
  readonly reachability: string;
};

/** Returns what the node in `region` reports about all members. */
async function membersAt(region: string): Promise<readonly Shown[]> {
  const { out } = await type(["members", "--server", at(region), "--format", "json"]);
  const { members: shown }: { readonly members: readonly Shown[] } = JSON.parse(out);
  return shown;
}

/** Waits until the node in `region` reports these `statuses`. */
async function knownAs(region: string, statuses: Readonly<Record<string, string>>): Promise<void> {
  await eventually(async () => {
    const shown = await membersAt(region);
    return Object.entries(statuses).every(([name, status]) =>
      shown.some((member) => member.node === name && member.status === status),
    );
  });
}

async function members(...words: readonly string[]): Promise<Typed> {
  return await type(["members", ...words]);
}

test("members shows the labels that the other nodes have told", async () => {
  const { out } = await members("--server", at("us"));

  expect(out).toMatch(/^eu-1 .* rack-7 cheap /m);
});

describe("members evict", () => {
  test("removes a node from the cluster on all nodes, and admit lets it back in", async () => {
    const evicted = await members("evict", "ap-1", "--server", at("eu"));
    expect(evicted).toEqual({ exitCode: 0, out: "ap-1 evicted\n", err: "ap-1 is evicted now\n" });
    await knownAs("us", { "ap-1": "evicted" });
    await knownAs("ap", { "ap-1": "evicted" });

    const admitted = await members("admit", "ap-1", "--server", at("us"), "--format", "json");
    expect(JSON.parse(admitted.out)).toMatchObject({ node: "ap-1", status: expect.stringMatching(/^(alive|dead)$/) });
    await knownAs("eu", { "ap-1": "alive" });
    await knownAs("ap", { "ap-1": "alive" });
  });

  test("changes nothing for a node that is already evicted", async () => {
    await members("evict", "ap-1", "--server", at("eu"));
    const again = await members("evict", "ap-1", "--server", at("eu"), "--quiet");
    await members("admit", "ap-1", "--server", at("eu"));

    expect(again).toEqual({ exitCode: 0, out: "ap-1 evicted\n", err: "" });
    for (const region of ["us", "ap"]) await knownAs(region, { "ap-1": "alive" });
  });
});

describe("a node that is lost and evicted", () => {
  test("no longer delays any command", async () => {
    await type(["push", "-q", "sample:hello", `${at("eu")}/lost:v1`]);
    await lab.node("ap").kill();
    await members("evict", "ap-1", "--server", at("eu"));
    await knownAs("us", { "ap-1": "evicted" });

    expect(await type(["wait", `${at("eu")}/lost:v1`, "--timeout", "20s"])).toMatchObject({ exitCode: 0 });
    expect(await type(["verify", "--server", at("eu"), "--timeout", "20s"])).toMatchObject({ exitCode: 0 });
    const load = new Load(lab, createLoadClient());
    const drill = { steps: [{ expect: "convergence", within: "20s" }] };
    expect(await typeDrill(drill, { lab, load, folder })).toMatchObject({ exitCode: 0 });
    expect((await type(["status", "--server", at("eu")])).out).toContain("2 of 2 nodes reachable, all nodes agree");

    await members("admit", "ap-1", "--server", at("eu"));
    await lab.node("ap").restart();
    for (const region of ["us", "ap"]) await knownAs(region, { "ap-1": "alive" });
  });
});

describe("members leave", () => {
  test("hands over what only the node has; afterwards nothing is missing, and the node rejoins when it is admitted", async () => {
    const pushed = await type(["push", "-q", "sample:hello", `${at("ap")}/hello:v1`]);
    expect(pushed.exitCode).toBe(0);

    const left = await members("leave", "ap-1", "--server", at("eu"));
    expect(left).toEqual({
      exitCode: 0,
      out: "ap-1 left\n",
      err: expect.stringMatching(
        /^if you use nginx, remove ap-1 from its file first: .*\nap-1 has left\nerase the disk .*\n$/,
      ),
    });
    await knownAs("eu", { "ap-1": "left" });
    await lab.node("ap").stop();
    const admitted = await members("admit", "ap-1", "--server", at("eu"));
    expect(admitted).toMatchObject({ exitCode: 5, err: expect.stringContaining("restart its process") });
    await knownAs("us", { "ap-1": "left" });
    const pulled = await type(["pull", "-q", `${at("eu")}/hello:v1`, `oci:${folder}/hello`]);
    expect(pulled.exitCode).toBe(0);

    await lab.node("ap").restart();
    await knownAs("ap", { "ap-1": "left" });
    expect(await members("admit", "ap-1", "--server", at("eu"))).toMatchObject({ exitCode: 0, out: "ap-1 alive\n" });
    await knownAs("us", { "ap-1": "alive" });
  });
});

describe("a node that was already down when the queried node started", () => {
  test("is listed once, even if it is reached by an address other than its own", async () => {
    await lab.node("ap").kill();
    await lab.node("eu").restart();

    const shown = await membersAt("eu");
    await lab.node("ap").restart();
    await knownAs("eu", { "ap-1": "alive" });

    expect(shown.map(({ node }) => node)).toEqual(["eu-1", "us-1", "ap-1"]);
  });
});

describe("invalid input to members", () => {
  test.for([
    [["evict", "nobody-1"], 3, "no member has this name", "check the name"],
    [["evict", "not a name!"], 3, "no member has this name", "check the name"],
    [["evict", "eu-1"], 5, "a node cannot evict or admit itself; ask another node", "--server"],
    [["admit", "eu-1"], 5, "a node cannot evict or admit itself; ask another node", "--server"],
    [["leave", "nobody-1"], 3, "no member has this name", "check the name"],
    [["evict", "ap-1", "--force"], 2, "--force works only with leave", "members leave NODE"],
    [["evict"], 2, "missing required argument 'node'", "meridian members --help"],
    [["expel", "ap-1"], 2, "expel", "evict, admit, leave"],
    [["evict", "ap-1", "us-1"], 2, "too many arguments", ""],
  ] as const)("%j exits with %i and says what to do", async ([words, exitCode, what, hint]) => {
    const typed = await members(...words, "--server", at("eu"));

    expect(typed).toMatchObject({ exitCode, out: "" });
    expect(typed.err).toContain(what);
    expect(typed.err).toContain(hint);
    await knownAs("eu", { "ap-1": "alive", "us-1": "alive" });
  });

  test("is reported as unreachable where no node listens", async () => {
    const typed = await members("evict", "ap-1", "--server", "127.0.0.1:1");

    expect(typed).toMatchObject({ exitCode: 8, out: "" });
  });
});
