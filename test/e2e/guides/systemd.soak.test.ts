/** The life of a cluster under real systemd, typed from the guides, installed by npm on machines without internet. */
import { cp, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { debianImage } from "../../support/deploy/debian-image.ts";
import { PrivateMachine } from "../../support/deploy/private-machine.ts";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { LAST_RELEASE, unpackRelease } from "../../support/deploy/release.ts";
import { bootContainer, type SystemdContainer } from "../../support/deploy/systemd-container.ts";
import { blockOf, typeOn } from "../../support/deploy/typed-guides.ts";
import { eventually } from "../../support/eventually.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const OPTIONS = { ...needs("linux", "root", "mounts", "ipv6", "history", "nspawn"), timeout: 3_600_000 };
const HOSTS = "127.0.0.1 localhost\n10.0.0.1 eu.example.com\n10.0.0.2 us.example.com";
const LISTENS = "echo > /dev/tcp/127.0.0.1/443";

type Machines = Readonly<Record<"eu" | "us", SystemdContainer>>;
type Release = "old" | "new";

/** Packs both releases into /mnt/old and /mnt/new. Returns a function that boots two machines and installs one. */
async function prepareSite(stack: AsyncDisposableStack): Promise<(release: Release) => Promise<Machines>> {
  const { path, remove } = await temporaryFolder();
  stack.defer(remove);
  const sources = { old: join(path, "old"), new: PROJECT };
  await unpackRelease(LAST_RELEASE.commit, sources.old);
  // A released package has a console. Which one does not matter here.
  await cp(join(PROJECT, "nodes/console/dist"), join(sources.old, "nodes/console/dist"), { recursive: true });
  for (const [release, cwd] of Object.entries(sources)) {
    const target = join(path, "shared", release);
    await mkdir(target, { recursive: true });
    await run("npm", ["pack", "--pack-destination", target], { cwd });
  }
  const layers = await debianImage(Object.values(sources));
  const host = stack.use(await PrivateMachine.start(path));
  await host.shell("ip link add switch up type bridge");
  const install = await blockOf("reference/deployment.md", "./meridian-*.tgz");
  return async (release) => {
    const eu = stack.use(await bootContainer(host, layers));
    const us = stack.use(await bootContainer(host, layers));
    const setUp = async ({ shell }: SystemdContainer, index: number) =>
      await shell(`ip address add 10.0.0.${index + 1}/24 dev host0; ip address add fd00::${index + 1}/64 dev host0 nodad
        ip link set host0 up; echo "${HOSTS}\n127.0.1.1 $HOSTNAME" > /etc/hosts
        cd /mnt/${release}; ${install}`);
    await Promise.all([eu, us].map(setUp));
    return { eu, us };
  };
}

async function setUpCluster(machines: Machines): Promise<void> {
  await typeOn(machines, await blockOf("deployment.md", "meridian init"));
  await machines.eu.shell("cp -a /etc/meridian /mnt/saved");
  await typeOn(machines, await blockOf("deployment.md", "meridian join"));
  expect(await typeOn(machines, await blockOf("deployment.md", "meridian push"))).toContain("2 of 2 nodes reachable");
  await logIn(machines.us);
}

async function logIn({ shell }: SystemdContainer): Promise<void> {
  await shell("meridian login -u admin --password-stdin < /mnt/saved/admin-password");
}

async function upgrade(machines: Machines): Promise<void> {
  await machines.eu.shell(await blockOf("upgrading.md", "meridian backup"));
  const steps = (await blockOf("upgrading.md", "npm install")).replace("VERSION", "*");
  for (const { shell } of Object.values(machines)) {
    await shell(`cd /mnt/new; ${steps}`);
    await eventually(async () => (await shell("meridian status")).includes("2 of 2 nodes reachable"));
  }
  await machines.eu.shell(await blockOf("upgrading.md", "the column VERSION"));
}

/** Returns the checksums of the image's files. */
async function pull({ shell }: SystemdContainer, host: string): Promise<string> {
  return await shell(`meridian pull ${host}/team/app:v1 oci:image >&2; sha256sum image/blobs/sha256/*`);
}

async function restore(machines: Machines): Promise<void> {
  const { eu, us } = machines;
  const command = `umask 077; ${await blockOf("backup.md", "--total-loss")}`;
  await expect(eu.shell(command)).rejects.toThrow("copy the node's saved directory to /etc/meridian");
  await eu.shell("umask 077; cp -r /mnt/backups /; cp -r /mnt/saved /etc/meridian; chown -R 1234:1234 /etc/meridian");
  // As behind NAT, the machine cannot reach the address that its own name has.
  await eu.shell("sed -i s/10.0.0.1/10.0.0.99/ /etc/hosts");
  expect(await eu.shell(command)).toContain("all verified");
  await expect(eu.shell(command)).rejects.toThrow("systemctl stop meridian");
  expect(await typeOn(machines, await blockOf("backup.md", "--replace"))).toContain("us-1 in region us is running");
  await logIn(us);
}

async function uninstall({ eu, us }: Machines): Promise<void> {
  await eu.shell("meridian service remove; userdel meridian");
  expect(await eu.shell("find /etc/systemd /usr/local/lib/meridian* -name 'meridian*' || true")).toBe("");
  await expect(eu.shell(LISTENS)).rejects.toThrow("refused");
  expect(await typeOn({ eu, us }, await blockOf("deployment.md", "meridian init"))).toContain("is running");

  await expect(us.shell("npm uninstall --global meridian; systemctl restart meridian")).rejects.toThrow("203/EXEC");
  expect(await us.shell("systemctl show --value --property SubState meridian")).toBe("failed\n");
}

test(
  "two machines are set up, upgraded, lost, restored and joined again, and serve the same image",
  OPTIONS,
  async () => {
    await using stack = new AsyncDisposableStack();
    const newMachines = await prepareSite(stack);
    const first = await newMachines("old");
    await setUpCluster(first);
    const image = await pull(first.eu, "eu.example.com");
    await upgrade(first);
    await first.eu.shell(`${await blockOf("upgrading.md", "meridian backup")} cp -a /backups /mnt`);
    await first.eu.shell(`systemctl restart meridian; ${LISTENS}`);
    for (const machine of Object.values(first)) await machine[Symbol.asyncDispose]();

    const second = await newMachines("new");
    await restore(second);

    expect(await pull(second.us, "us.example.com")).toBe(image);
    expect(await pull(second.eu, "eu.example.com")).toBe(image);
    await second.eu.shell("meridian verify");
    await second.us.shell(`rm -r .cache /var/cache/meridian; systemctl restart meridian; ${LISTENS}`);
    await second.eu.shell("for target in {10.0.0.2,fd00::2}/{443,7000,9000}; do echo > /dev/tcp/$target; done");
    await uninstall(second);
  },
);
