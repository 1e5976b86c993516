/** The guides' `config client` and `config front` lines against a cluster made by `init`, with the real programs. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { PROJECT } from "../../support/deploy/programs.ts";
import { type ServiceMachine, startServiceMachine } from "../../support/deploy/service-machine.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const HOSTS = "127.0.0.1 localhost\n10.0.0.1 eu.example.com\n10.0.0.2 us.example.com\n10.0.0.3 edge.shop.example";
const DIGEST = "sha256:5cc7c8a97e51";
const CA = "/etc/meridian/ca.crt";
const PULL = 'ctr images pull --snapshotter native --hosts-dir /etc/containerd/certs.d --user "deploy:$(cat ../token)"';
const FUNCTIONS = `await() { SECONDS=0; until "$@" >&2; do ((SECONDS < 60)); sleep 0.2; done; }
  start_containerd() {
    mount --mkdir -t tmpfs none /var/lib/containerd
    printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]' > ctr.toml
    containerd --config ctr.toml --log-level error & await ctr version
  }`;

/** Returns the code block or inline code of a page that contains `words`. */
function codeOf(page: string, words: string): string {
  const all = readFileSync(join(PROJECT, `docs/${page}.md`), "utf8").matchAll(/```\w+\n([^]*?)```|`([^`]+)`/g);
  const code = all.map(([, block, inline]) => block ?? inline ?? "").find((text) => text.includes(words));
  return code ?? expect.unreachable(`${page} lacks ${words}`);
}

/** The script's daemons and mounts end with it. */
async function bash({ shell }: ServiceMachine, script: string): Promise<string> {
  return await shell(`cat > script <<'END'\n${FUNCTIONS}\n${script}\nEND
    PATH="$PATH:${process.env["PATH"]}" unshare --pid --mount-proc --kill-child bash -e script`);
}

describe(
  "generated files",
  needs("root", "mounts", "curl", "containerd", "dockerd", "podman", "haproxy", "nginx", "gdnsd"),
  () => {
    const stack = new AsyncDisposableStack();
    let eu: ServiceMachine;
    let site: ServiceMachine;
    const atSite = async (script: string): Promise<string> =>
      await bash(site, `export MERIDIAN_CA_FILE=${CA} MERIDIAN_SERVER=https://eu.example.com\n${script}`);

    beforeAll(async () => {
      const { path, remove } = await temporaryFolder();
      stack.defer(remove);
      eu = await startServiceMachine(join(path, "eu"), stack);
      site = await startServiceMachine(join(path, "site"), stack);
      const us = await startServiceMachine(join(path, "us"), stack);
      await eu.shell("ip link add switch up type bridge");
      for (const [index, { pid, shell }] of [eu, us, site].entries()) {
        await eu.shell(`ip link add port${index} up master switch type veth peer name lan netns ${pid}`);
        await shell(`ip address add 10.0.0.${index + 1}/24 dev lan; ip link set lan up
        rm -f /etc/hosts /etc/resolv.conf; echo '${HOSTS}' > /etc/hosts; echo nameserver 127.0.0.53 > /etc/resolv.conf`);
      }
      const init = codeOf("deployment", "meridian init --region eu");
      // The service of this machine cannot restart, so it gets Docker's port before its first start.
      await expect(eu.shell(`touch /run/refuse-start\n${init}`)).rejects.toThrow("journalctl");
      const invitation = await bash(
        eu,
        `sed -i '/^listen:/a\\  ${codeOf("upstreams", "mirror: ")}' /etc/meridian/config.yaml
      sed -i 's/10.0.0.1/127.0.1.1/' /etc/hosts # as Debian lists a machine's own name
      rm /run/refuse-start; systemctl enable --now meridian; await curl -fs 127.0.0.1:9000/healthz/region
      echo '${codeOf("upstreams", "# hub.yaml")}' > hub.yaml
      echo '${codeOf("upstreams", "# policy.yaml")}    default: true' > policy.yaml
      ${codeOf("upstreams", "--config hub.yaml")}
      meridian policy apply policy.yaml --yes
      meridian upstream warm docker.io/library/hello:1 --regions all --platform all
      meridian push sample:hello eu.example.com/shop/app:v1
      meridian robot add deploy > ../token; meridian access grant deploy pull '**'; cp ${CA} ..
      meridian members invite us-1 --region us --host us.example.com`,
      );
      await us.shell(`meridian join ${/mjoin1_\S+/.exec(invitation)?.[0]} --systemd`);
      await bash(
        eu,
        `meridian wait eu.example.com/shop/app:v1 --regions all\n${codeOf("production", "config front haproxy")}`,
      );
      await atSite(`install -Dt /etc/meridian ../ca.crt ../eu/front.pem; cp ../ca.crt .; cp ca.crt hub-ca.crt
      meridian login -u deploy --password-stdin < ../token`);
    }, 300_000);
    afterAll(async () => await stack.disposeAsync());

    test("containerd and podman pull an upstream's image, and k3s gets the CA for each mirror", async () => {
      const said = await atSite(`exec 2>&1\n${codeOf("upstreams", "config client k3s")}`);
      const podman = "podman --storage-driver=vfs --events-backend=none --cgroup-manager=cgroupfs";

      expect(await atSite(`start_containerd; ${PULL} docker.io/library/hello:1`)).toContain(DIGEST);
      expect(said).toContain("podman login");
      expect(
        await atSite(`mount -t tmpfs none /dev/shm; ${said.match(/install -D.*/g)?.join("\n")}
      ${podman} login -u deploy --password-stdin eu.example.com < ../token
      ${podman} pull docker.io/library/hello:1; ${podman} image inspect hello:1`),
      ).toContain(DIGEST);
      expect(parse(await site.shell("cat /etc/rancher/k3s/registries.yaml"))).toMatchObject({
        mirrors: { "docker.io": { endpoint: ["https://eu.example.com", "https://us.example.com"] } },
        configs: { "eu.example.com": { tls: { ca_file: CA } }, "us.example.com": { tls: { ca_file: CA } } },
      });
    });

    test("Docker pulls through its mirror", async () => {
      const said = await eu.shell(`meridian access grant anonymous pull 'docker.io/library/**'
      ${codeOf("upstreams", "config client docker")} 2>&1 > daemon.json`);

      expect(
        await atSite(`${said.match(/install -D.*/g)?.join("\n")}; start_containerd
      dockerd --config-file ../eu/daemon.json --containerd /run/containerd/containerd.sock -s vfs -b none --iptables=false >&2 &
      unset DOCKER_HOST; await docker version; docker pull hello:1`),
      ).toContain(DIGEST);
    });

    test.for(["one-name", "reference/failover"])(
      "containerd pulls by the shared name with the list of %s",
      async (page) => {
        await eu.shell(codeOf(page, "config client containerd"));

        expect(
          await atSite(`install -Dt /etc/containerd/certs.d/registry.example.com ../eu/hosts.toml
      start_containerd; ${PULL} registry.example.com/shop/app:v1`),
        ).toContain(DIGEST);
      },
    );

    test("containerd pulls from an edge, and from the hub once the edge is down", async () => {
      const pulled =
        await atSite(`(cat /etc/hosts; echo 10.0.0.1 registry.example.com) > hosts; mount --bind hosts /etc/hosts
      sed s/eu.example/registry.example/ docker/config.json > hub.json
      echo '${codeOf("edges", "insecure: true")}upstreamAuthFile: hub.json' > edge.yaml
      NODE_EXTRA_CA_CERTS=${CA} meridian serve --config edge.yaml --follow https://registry.example.com >&2 & EDGE=$!
      await curl -fs 127.0.0.1:9010/readyz
      ${codeOf("edges", "config client containerd")}
      start_containerd; ${PULL.replace(/--user.*/, "")} registry.example.com/shop/app:v1 >&2
      kill $EDGE; wait $EDGE; ${PULL} registry.example.com/shop/app:v1`);

      expect(pulled).toContain(DIGEST);
    });

    test.for([
      ["HAProxy", "haproxy -f ../eu/eu.cfg"],
      [
        "nginx",
        `mkdir -p /etc/nginx/conf.d /var/lib/nginx; ${codeOf("reference/one-name", "config front nginx")}
      echo 'pid /run/nginx.pid; events {} http { access_log off; include /etc/nginx/conf.d/meridian.conf; }' > nginx.conf
      nginx -e stderr -c $PWD/nginx.conf`,
      ],
    ])("a client logs in and pulls through %s", async ([, start]) => {
      const pulled =
        await atSite(`(cat /etc/hosts; echo 10.0.0.3 registry.example.com) > hosts; mount --bind hosts /etc/hosts
      ${start} &
      await curl -fsS --cacert ${CA} https://registry.example.com/livez
      meridian login registry.example.com -u deploy --password-stdin < ../token
      rm -rf app; meridian pull registry.example.com/shop/app:v1 oci:app`);

      expect(pulled).toContain(DIGEST);
    });

    test("gdnsd leads to the node that wrote its files, although that node knows itself as loopback", async () => {
      await bash(
        eu,
        `mkdir -p dns/zones; echo 'options => { listen => 127.0.0.53 }' > dns/config
      printf '@ SOA ns.test. a.test. 1 7200 1800 259200 5\n@ NS ns.test.\neu A 10.0.0.1\n' > dns/zones/example.com
      gdnsd -c $PWD/dns start & await getent -s dns hosts eu.example.com\n${codeOf("one-name", "config front gdnsd")}`,
      );

      expect(
        await atSite(`install -Dt /etc/gdnsd ../eu/config; install -Dt /etc/gdnsd/zones ../eu/registry.example.com
      gdnsd start & await getent hosts registry.example.com
      curl -fsSi --cacert ${CA} https://registry.example.com/healthz/region`),
      ).toMatch(/meridian-node: eu-1/i);
    });

    test("the commands say what a file lacks", async () => {
      expect(await atSite("meridian config client k3s 2>&1")).toContain("add --registry-ca");
      expect(await atSite("meridian config front haproxy 2>&1")).toContain("add --registry-ca");
      expect(await eu.shell(`SSL_CERT_FILE=${CA} meridian config client k3s 2>&1`)).not.toMatch(
        /ca_file|--registry-ca/,
      );
      expect(await eu.shell("meridian config client docker --mirror https://hub.example.com 2>&1")).toContain(
        "is not valid for hub.example.com",
      );
    });
  },
);
