/** The files of `make dist` under real systemd, typed from the manual, on machines without internet. */
import { cp, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { NODE_VERSION, VERSION } from "../../../shared/version.ts";
import { bareDebianImage, debianImage } from "../../support/deploy/debian-image.ts";
import { PrivateMachine } from "../../support/deploy/private-machine.ts";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { LAST_RELEASE, unpackRelease } from "../../support/deploy/release.ts";
import { bootContainer, type SystemdContainer } from "../../support/deploy/systemd-container.ts";
import { blockOf, typeOn } from "../../support/deploy/typed-guides.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const TIMEOUT_MS = 3_600_000;
const OPTIONS = { ...needs("linux", "root", "mounts", "history", "nspawn", "dpkg"), timeout: TIMEOUT_MS };
/** The Node of the first build, and of release 0.5.0. */
const OLDER_NODE = "26.10.0";
const ARCH = process.arch === "x64" ? "amd64" : process.arch;
const STATE = "systemctl is-active meridian || true";
const KEYS = "sha256sum /etc/meridian/{ca.key,node.key,config.yaml}";

/** Returns the version of Node on which the service runs, as the node reports it. */
async function runningNode({ shell }: SystemdContainer): Promise<string | undefined> {
  const metrics = await shell(
    "exec 3<>/dev/tcp/127.0.0.1/9000; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3",
  );
  return /runtime="node ([\d.]+)"/.exec(metrics)?.[1];
}

/** Returns the checksums of the image's files. */
async function pull({ shell }: SystemdContainer): Promise<string> {
  return await shell("rm -rf image; meridian pull eu.example.com/team/app:v1 oci:image >&2; sha256sum image/blobs/*/*");
}

async function initAndPush(eu: SystemdContainer): Promise<string> {
  expect(await typeOn({ eu }, await blockOf("deployment.md", "meridian init"))).toContain("is running");
  await typeOn({ eu }, await blockOf("deployment.md", "meridian push"));
  return await pull(eu);
}

/** Types a block of the manual in a folder of `shared`. */
async function type({ shell }: SystemdContainer, folder: string, page: string, words: string): Promise<string> {
  const commands = (await blockOf(page, words)).replaceAll("amd64", ARCH).replaceAll("VERSION", "*");
  return await shell(`cd /mnt/${folder}; ${commands}`);
}

describe("a server", OPTIONS, () => {
  const site = new AsyncDisposableStack();
  let host: PrivateMachine;

  beforeAll(async () => {
    const { path, remove } = await temporaryFolder();
    site.defer(remove);
    await run("deploy/packages/build", [join(path, "shared/first"), OLDER_NODE, "1", ARCH]);
    await run("deploy/packages/build", [join(path, "shared/second"), NODE_VERSION, "2", ARCH]);
    host = site.use(await PrivateMachine.start(path));
    await host.shell("ip link add switch up type bridge");
  }, TIMEOUT_MS);
  afterAll(async () => await site.disposeAsync());

  async function boot(stack: AsyncDisposableStack, layers: readonly string[]): Promise<SystemdContainer> {
    const machine = stack.use(await bootContainer(host, layers));
    await machine.shell(`ip address add 10.0.0.1/24 dev host0; ip link set host0 up
      printf '127.0.0.1 localhost\\n10.0.0.1 eu.example.com\\n127.0.1.1 %s\\n' $HOSTNAME > /etc/hosts`);
    return machine;
  }

  async function bootWithoutNode(stack: AsyncDisposableStack): Promise<SystemdContainer> {
    const machine = await boot(stack, await bareDebianImage());
    expect(await machine.shell("command -v node npm || true")).toBe("");
    return machine;
  }

  test("without Node installs the .deb, serves, follows an upgrade to its Node, and keeps keys and data", async () => {
    await using stack = new AsyncDisposableStack();
    const eu = await bootWithoutNode(stack);
    await type(eu, "first", "deployment.md", "apt install");
    const image = await initAndPush(eu);
    const keys = await eu.shell(KEYS);
    expect(await runningNode(eu)).toBe(OLDER_NODE);
    expect(await eu.shell("journalctl --unit meridian")).toContain("this version of Node is outdated");

    await type(eu, "second", "upgrading.md", "apt install");
    expect([await runningNode(eu), await pull(eu)]).toEqual([NODE_VERSION, image]);
    const log = "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID meridian)";
    expect(await eu.shell(log)).toMatch(/^(?!.*version of Node).*the node is ready/s);

    await eu.shell("apt-get remove --yes meridian");
    expect(await eu.shell(`${STATE}; ls -d /usr/{lib,bin}/meridian 2>/dev/null || true`)).toBe("inactive\n");
    expect(await type(eu, "second", "deployment.md", "apt install")).toContain("systemctl start meridian starts it");
    expect(await eu.shell(STATE)).toBe("inactive\n");
    await eu.shell("systemctl start meridian");
    expect(await pull(eu)).toBe(image);

    await eu.shell("apt-get purge --yes meridian");
    expect(await eu.shell("find /etc/systemd /usr/lib /usr/local /var/cache -name 'meridian*'")).toBe("");
    await type(eu, "second", "deployment.md", "apt install");
    await typeOn({ eu }, await blockOf("deployment.md", "meridian init"));
    expect([await eu.shell(KEYS), await pull(eu)]).toEqual([keys, image]);
  });

  test("without Node runs from the tarball, and follows an upgrade to its Node", async () => {
    await using stack = new AsyncDisposableStack();
    const eu = await bootWithoutNode(stack);
    await type(eu, "first", "reference/deployment.md", "tar.gz");
    const image = await initAndPush(eu);
    expect(await runningNode(eu)).toBe(OLDER_NODE);

    await type(eu, "second", "reference/deployment.md", "tar.gz");
    await eu.shell("meridian service update; systemctl restart meridian");

    expect([await runningNode(eu), await pull(eu)]).toEqual([NODE_VERSION, image]);
  });

  test("moves from the last release under npm to the .deb, and back", async () => {
    await using stack = new AsyncDisposableStack();
    const [released, packed] = [join(host.folder, "released"), join(host.folder, "shared/released")];
    await unpackRelease(LAST_RELEASE.commit, released);
    // A released package has a console. Which one does not matter here.
    await cp(join(PROJECT, "nodes/console/dist"), join(released, "nodes/console/dist"), { recursive: true });
    await mkdir(packed);
    await run("npm", ["pack", "--pack-destination", packed], { cwd: released });
    const eu = await boot(stack, await debianImage([released]));
    await type(eu, "released", "reference/deployment.md", "./meridian-*.tgz");
    const image = await initAndPush(eu);
    expect(await runningNode(eu)).toBe(OLDER_NODE);

    await type(eu, "second", "reference/deployment.md", "npm uninstall");
    expect(await runningNode(eu)).toBe(NODE_VERSION);
    expect(await eu.shell("systemctl restart meridian; meridian version")).toBe(`${VERSION}\n`);
    expect(await pull(eu)).toBe(image);

    await type(eu, "released", "releases/from-0.5.0.md", "apt remove");
    await eu.shell("apt-get purge --yes meridian");
    expect([await runningNode(eu), await pull(eu)]).toEqual([OLDER_NODE, image]);
  });
});
