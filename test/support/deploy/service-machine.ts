/**
 * A machine with Meridian installed, on which `--systemd` can run. Its /etc, users and /var are private. systemd does not
 * run there: `systemctl enable --now` starts the unit's command with the unit's user, capabilities, environment file
 * and writable paths. `restart` and `kill` work too, but nothing restarts a node that has exited.
 */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { PrivateMachine } from "./private-machine.ts";
import { PROJECT } from "./programs.ts";

const ENVIRONMENT = "export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin; unset XDG_CONFIG_HOME";

const PROGRAMS = {
  sudo: 'exec "$@"',
  systemctl: `echo "$*" >> /run/systemctl.log
    await() { tries=0; until "$@"; do [ $((tries += 1)) -lt 1200 ]; sleep 0.1; done; }
    stop() { [ ! -e /run/service.pid ] || kill -$1 $(cat /run/service.pid); await [ ! -e /run/service.pid ]; }
    notified=/var/cache/meridian/notified
    case $1 in
      enable) [ ! -e /run/refuse-start ]; [ -e /run/service.pid ] || echo > /run/start ;;
      restart) stop TERM; rm -f $notified; echo > /run/start; await [ -e $notified ] ;;
      kill) stop $3 ;;
    esac`,
  supervisor:
    "while :; do setpriv --pdeathsig KILL unshare --mount /usr/local/bin/service || :; rm -f /run/service.pid; done",
  "systemd-notify": 'echo "$*" > "$NOTIFY_SOCKET"',
  service: `read -r line < /run/start
    echo $$ > /run/service.pid
    setting() { sed -n "s/^$1=//p" /etc/systemd/system/meridian.service /etc/systemd/system/meridian.service.d/* | tail -1; }
    user=$(setting User)
    install -d -o $user /var/lib/meridian /var/cache/meridian
    for path in $(setting ReadWritePaths); do mount --bind \${path#-} \${path#-}; done
    mount -o remount,bind,ro /etc
    caps=-all$(setting AmbientCapabilities | sed s/CAP_/,+/ | tr A-Z a-z)
    cd /var/lib/meridian
    umask $(setting UMask)
    exec setpriv --reuid $user --regid $user --clear-groups --inh-caps $caps --ambient-caps $caps --pdeathsig KILL \\
      env -i PATH=/usr/local/bin:/usr/bin:/bin XDG_CACHE_HOME=/var/cache NOTIFY_SOCKET=/var/cache/meridian/notified \\
      AWS_EC2_METADATA_DISABLED=true $(cat $(setting EnvironmentFile | sed s/^-//) 2>/dev/null) $(setting ExecStart)`,
};

export type ServiceMachine = Pick<PrivateMachine, "pid" | "shell" | "daemon">;

export async function startServiceMachine(folder: string, stack: AsyncDisposableStack): Promise<ServiceMachine> {
  await mkdir(join(folder, "bin"), { recursive: true });
  for (const [name, script] of Object.entries(PROGRAMS)) {
    await writeFile(join(folder, "bin", name), `#!/bin/sh -e\n${script}\n`, { mode: 0o755 });
  }
  const machine = stack.use(await PrivateMachine.start(folder));
  await machine.shell(`umask 022; mkdir root; mount -t tmpfs none root; cd root
    mkdir -p upper work local/meridian local/bin; cp ../bin/* local/bin; touch local/bin/node
    mount --bind '${process.execPath}' local/bin/node
    mount --bind -o ro '${PROJECT}' local/meridian
    ln -s ../meridian/nodes/cli/meridian local/bin
    mount --rbind local /usr/local
    mount -t overlay -o lowerdir=/etc,upperdir=$PWD/upper,workdir=$PWD/work none /etc
    for path in /run /var/lib /var/cache /var/log; do mount -t tmpfs -o mode=755 none $path; done
    mkfifo /run/start`);
  machine.daemon("service", "/usr/local/bin/supervisor");
  return {
    pid: machine.pid,
    daemon: (...words) => machine.daemon(...words),
    shell: async (script: string) => await machine.shell(`${ENVIRONMENT}; ${script}`),
  };
}
