import { X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { createCsr, signNodeCertificate, verifyCsr } from "../../../nodes/platform/tls/ca.ts";
import { PROJECT } from "../../support/deploy/programs.ts";
import { type ServiceMachine, startServiceMachine } from "../../support/deploy/service-machine.ts";
import { eventually } from "../../support/eventually.ts";
import { patternOf, stepsOf } from "../../support/manual/typed-page.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const HOSTS = "127.0.0.1 localhost\n10.0.0.1 eu.example.com\n10.0.0.2 us.example.com\n10.0.0.3 ap.example.com";

async function startMachines(stack: AsyncDisposableStack) {
  const { path, remove } = await temporaryFolder();
  stack.defer(remove);
  const start = async (name: string) => await startServiceMachine(join(path, name), stack);
  const machines = { eu: await start("eu"), us: await start("us"), ap: await start("ap") };
  await machines.eu.shell("ip link add switch up type bridge");
  for (const [index, { pid, shell }] of Object.values(machines).entries()) {
    await machines.eu.shell(`ip link add port${index} up master switch type veth peer name lan netns ${pid}`);
    await shell(
      `ip address add 10.0.0.${index + 1}/24 dev lan; ip link set lan up; rm -f /etc/hosts; echo '${HOSTS}' > /etc/hosts`,
    );
  }
  return machines;
}

/** Types each command on the machine that the comment above it names. Returns the commands. */
async function typeGuide(machines: Readonly<Record<string, ServiceMachine>>): Promise<readonly string[]> {
  const typed: string[] = [];
  for (const { commands, shown } of stepsOf(await readFile(join(PROJECT, "docs/deployment.md"), "utf8"))) {
    let printed = "";
    for (const [, name = "", lines = ""] of commands.matchAll(/# on (\w+).*\n([^#]*)/g)) {
      typed.push(...lines.trim().split("\n"));
      const token = printed.match(/mjoin1_\S+/g)?.at(-1) ?? "";
      printed += (await machines[name]?.shell(`umask 077; ${lines.replace("TOKEN", token)}`)) ?? "";
    }
    expect(printed).toMatch(patternOf(shown));
  }
  return typed;
}

/** Gives ap-1 a certificate that is due in 20 s, and waits until the service has replaced the file. */
async function expectRenewal(ap: ServiceMachine, issuer: ServiceMachine): Promise<void> {
  const read = async ({ shell }: ServiceMachine, name: string) => await shell(`cat /etc/meridian/${name}`);
  const ca = { cert: await read(issuer, "ca.crt"), key: await read(issuer, "ca.key") };
  const request = await verifyCsr(await createCsr(await read(ap, "node.key"), "ap-1", ["ap.example.com"]));
  const { cert, expires } = await signNodeCertificate(ca, request, 60_000);
  await ap.shell(`printf %s '${cert}' > /etc/meridian/state/node.crt`);
  await eventually(async () => new X509Certificate(await read(ap, "state/node.crt")).validToDate > expires, 60_000);
}

describe("machines with a service", needs("linux", "root", "mounts", "skopeo", "systemd", "curl"), () => {
  test("the guide sets up three regions in at most ten commands, and skopeo pushes in one and pulls in another", async () => {
    await using stack = new AsyncDisposableStack();
    const { eu, us, ap } = await startMachines(stack);

    const typed = await typeGuide({ eu, us, ap });

    expect(typed.length).toBeLessThanOrEqual(10);
    expect(typed.filter((line) => !/^sudo meridian [^;&|<>]+$/.test(line))).toEqual([]);
    const password = (await eu.shell("cat /etc/meridian/admin-password")).trim();
    const skopeo = async ({ shell }: ServiceMachine, host: string, words: string) =>
      await shell(`install -D /etc/meridian/ca.crt /etc/containers/certs.d/${host}/ca.crt
        export REGISTRY_AUTH_FILE=$PWD/auth.json; skopeo login -u admin -p ${password} ${host} >&2
        skopeo --insecure-policy copy -q --digestfile digest ${words}; cat digest`);
    await skopeo(us, "us.example.com", "docker://us.example.com/team/app:v1 dir:image");
    const pushed = await skopeo(
      us,
      "us.example.com",
      "--dest-compress-format zstd dir:image docker://us.example.com/other:v1",
    );
    await us.shell(
      `echo ${password} | meridian login -u admin --password-stdin; meridian wait us.example.com/other:v1 --regions all`,
    );
    expect(await skopeo(ap, "ap.example.com", "docker://ap.example.com/other:v1 dir:image")).toBe(pushed);

    expect(await us.shell("systemd-analyze verify /etc/systemd/system/meridian.service 2>&1")).toBe("");
    await expectRenewal(ap, eu);
    expect(await eu.shell("cat /etc/meridian/state/members")).toBe("ap.example.com:7000\nus.example.com:7000\n");
    const find = async (user: string, condition: string) =>
      await eu.shell(
        `cd /etc/meridian; setpriv --reuid ${user} --regid $(id -g ${user}) --clear-groups find . -maxdepth 1 ${condition}`,
      );
    expect(await find("meridian", "-writable")).toBe("./state\n");
    expect(await find("nobody", "-type f -readable")).toBe("./ca.crt\n");
    expect(await us.shell("ls /etc/meridian")).toBe("ca.crt\nca.key\nconfig.yaml\nnode.key\nstate\n");
    expect(await ap.shell("ls /etc/meridian")).toBe("ca.crt\nconfig.yaml\nnode.key\nstate\n");
  });

  test("with certbot's root-only certificate, a failed init or join can be repeated, and a renewal is served", async () => {
    await using stack = new AsyncDisposableStack();
    const { eu, us, ap } = await startMachines(stack);
    const live = "/etc/letsencrypt/live/eu";
    const issue = `rm -rf ${live}; umask 077; meridian cert create-ca --dir ${live}; meridian cert create-server web --dir ${live} --host eu.example.com`;
    const init = `meridian init --region eu --host eu.example.com --systemd --cert ${live}/web.crt --key ${live}/web.key`;
    const check = `curl -s --cacert ${live}/ca.crt https://eu.example.com/healthz/region || true`;
    await eu.shell(issue);

    await expect(eu.shell(`touch /run/refuse-start; ${init}`)).rejects.toThrow("journalctl");
    expect(await eu.shell(`rm /run/refuse-start; ${init}`)).toContain("is running");
    await expect(eu.shell(`${init} --dir /etc/other`)).rejects.toThrow("the service of another node");
    await expect(eu.shell(`${init} --dir $PWD/'a b'`)).rejects.toThrow("the service cannot use");

    const token = /mjoin1_\S+/.exec(
      await eu.shell(`meridian members invite us-1 --region us --host us.example.com --ca-file ${live}/ca.crt`),
    )?.[0];
    await expect(ap.shell(`meridian join ${token}`)).rejects.toThrow("eu-1 cannot connect to this machine");
    expect(await us.shell(`meridian join ${token}`)).toContain("is set up");

    expect(await eu.shell(check)).toContain("ok");
    await eu.shell(`${issue}; /etc/letsencrypt/renewal-hooks/deploy/meridian`);
    await eventually(async () => (await eu.shell(check)).includes("ok"));
  });
});

describe("a machine behind NAT", needs("linux", "root", "mounts", "ipv6", "curl"), () => {
  test("init listens on IPv4 and IPv6, warns of the ops port, and invites without reaching its own address", async () => {
    await using stack = new AsyncDisposableStack();
    const { eu } = await startMachines(stack);
    await eu.shell("ip address add fd00::1/64 dev lan nodad");

    const printed = await eu.shell("meridian init --region eu --host 10.0.0.99 --systemd 2>&1");

    expect(printed).toContain("the ops port 9000 is unauthenticated and open on every interface");
    expect(await eu.shell("curl -fs http://10.0.0.1:9000/readyz 'http://[fd00::1]:9000/readyz'")).toBe("ok\nok\n");
    expect(await eu.shell("meridian members invite us-1 --region us --host us.example.com")).toContain("mjoin1_");
    await eu.shell("sed -i s/10.0.0.99/10.0.0.98/ .config/meridian/local-node.json");
    await expect(eu.shell("meridian status")).rejects.toThrow("certificate");
  });
});

describe("a new machine with the saved directory", needs("linux", "root", "mounts"), () => {
  test("init asks for the backup, and restore --systemd starts the node from files of any owner", async () => {
    await using stack = new AsyncDisposableStack();
    const { eu, us: spare } = await startMachines(stack);
    const init = "meridian init --region eu --host 127.0.0.1 --systemd";
    await eu.shell(
      `${init}; meridian push sample:hello 127.0.0.1/app:v1; meridian backup ../backup; cp -r /etc/meridian ../saved`,
    );
    await spare.shell(
      "umask 077; cp -r ../saved /etc/meridian; touch /etc/meridian/other; chown -R 1234:1234 /etc/meridian",
    );

    await expect(spare.shell(init)).rejects.toThrow("meridian restore BACKUP --systemd");
    await spare.shell("umask 077; meridian restore ../backup --systemd");

    expect(await spare.shell("meridian inspect 127.0.0.1/app:v1")).toContain("sha256:");
    expect(await spare.shell("stat -c '%U:%G %a' /etc/meridian/ca.key")).toBe("root:meridian 640\n");
    expect(await spare.shell("find /etc/meridian -uid 1234")).toBe("/etc/meridian/other\n");
    await expect(spare.shell(`${init} --node other`)).rejects.toThrow("not overwritten");
  });
});

describe("meridian service", needs("linux", "root", "mounts"), () => {
  const unit = "/etc/systemd/system/meridian.service";

  test("update gives an older unit root's Node and the start settings, and keeps its edits", async () => {
    await using stack = new AsyncDisposableStack();
    const { eu } = await startMachines(stack);
    await expect(eu.shell("meridian service update")).rejects.toThrow("not installed");
    await eu.shell(`mkdir -p ${unit}.d own; echo '# edited' > ${unit}
      touch own/node; mount --bind /usr/local/bin/node own/node
      if [ -d /usr/local/meridian/.node ]; then mount -t tmpfs none /usr/local/meridian/.node; fi`);

    await eu.shell("umask 077; PATH=$PWD/own:$PATH meridian service update");

    const settings = await eu.shell(`cat ${unit}.d/launch.conf`);
    expect.soft(settings).toContain("\nType=notify\nNotifyAccess=all\n");
    expect.soft(settings).toContain("\nRestartPreventExitStatus=203\n");
    expect.soft(settings).toContain("\nEnvironment=MERIDIAN_NO_DOWNLOAD=1 PATH=/usr/local/lib/meridian/bin:");
    expect.soft(await eu.shell("tail -1 /run/systemctl.log")).toBe("daemon-reload\n");
    expect(await eu.shell(`cat ${unit}`)).toBe("# edited\n");
    const asNobody = "setpriv --reuid nobody --regid $(id -g nobody) --clear-groups env";
    expect(await eu.shell(`${asNobody} /usr/local/lib/meridian/bin/node --version`)).toBe(`${process.version}\n`);
  });

  test("update moves the service from another installation to this one, but leaves a program of your own", async () => {
    await using stack = new AsyncDisposableStack();
    const { eu } = await startMachines(stack);
    const dropIn = (program: string) => `[Service]\nExecStart=\nExecStart=${program} serve --config /a.yaml\nNice=5\n`;
    const updated = async (program: string) =>
      await eu.shell(`mkdir -p ${unit}.d; touch ${unit}; printf %s '${dropIn(program)}' > ${unit}.d/node.conf
        meridian service update >&2; cat ${unit}.d/node.conf`);

    expect(await updated("/opt/other/nodes/cli/meridian")).toBe(dropIn("/usr/local/meridian/nodes/cli/meridian"));
    expect(await updated("/opt/wrappers/meridian")).toBe(dropIn("/opt/wrappers/meridian"));
  });

  test("the node reports its start, and remove disables the unit and leaves only keys and data", async () => {
    await using stack = new AsyncDisposableStack();
    const { eu } = await startMachines(stack);
    await eu.shell("meridian init --region eu --host 127.0.0.1 --systemd");
    await expect.poll(async () => await eu.shell("cat /var/cache/meridian/notified")).toBe("--ready\n");

    await eu.shell("meridian service remove");

    expect.soft(await eu.shell("tail -2 /run/systemctl.log")).toBe("disable --now meridian\ndaemon-reload\n");
    expect.soft(await eu.shell("find /etc/systemd /usr/local/lib -name 'meridian*'")).toBe("");
    expect(await eu.shell("ls /etc/meridian")).toContain("ca.key");
    expect(await eu.shell("ls /var/lib/meridian")).not.toBe("");
  });
});
