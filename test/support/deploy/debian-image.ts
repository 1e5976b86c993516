/**
 * The disk of a new server: Debian with systemd, Node and npm. Only root's npm can install anything there, from a
 * cache that is filled here. Downloads use this machine's apt and npm settings, and are kept in `.cache/`.
 */
import { hash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { NODE_VERSION } from "../../../shared/version.ts";
import { PROJECT, run } from "./programs.ts";

const CACHE = join(PROJECT, ".cache/debian-image");
const DEBIAN_PACKAGES = "systemd,systemd-sysv,sudo,iproute2,libatomic1,ca-certificates";

/** Returns the layers of the disk, topmost first. `sources` are the folders of the packages that will be installed. */
export async function debianImage(sources: readonly string[]): Promise<readonly string[]> {
  const manifests = await Promise.all(sources.map(downloadsOf));
  return [
    await cached(
      `npm-${hash("sha1", [NODE_VERSION, ...manifests].join())}`,
      async (root) => await installNpm(root, manifests),
    ),
    ...(await bareDebianImage()),
  ];
}

/** Returns the layers of a disk without Node and npm. */
export async function bareDebianImage(): Promise<readonly string[]> {
  return [await cached(`debian-${hash("sha1", DEBIAN_PACKAGES)}`, bootstrap)];
}

async function cached(name: string, build: (root: string) => Promise<void>): Promise<string> {
  const path = join(CACHE, name);
  if (existsSync(path)) return path;
  const partial = `${path}.partial`;
  await rm(partial, { recursive: true, force: true });
  await mkdir(partial, { recursive: true });
  await build(partial);
  await rename(partial, path);
  return path;
}

async function bootstrap(root: string): Promise<void> {
  const { stdout } = await run("apt-get", ["indextargets", "--format", "$(CODENAME) $(REPO_URI)", "Label: Debian"]);
  const [, suite, mirror] = /^([a-z]+) (\S+)$/m.exec(stdout) ?? [];
  if (suite === undefined || mirror === undefined) throw new Error("apt knows no Debian mirror; run apt-get update");
  // In a mount namespace, so that an interrupted run leaves nothing mounted.
  const options = ["--variant=minbase", `--include=${DEBIAN_PACKAGES}`];
  await run("unshare", ["--mount", "debootstrap", ...options, suite, root, mirror]);
  // A minimal Debian has no root certificates. Their packages stay in apt's cache, from where a dependency installs them.
  await run("chroot", [root, "dpkg", "--purge", "ca-certificates", "openssl"]);
  await writeFile(join(root, "etc/apt/apt.conf.d/assume-yes"), 'APT::Get::Assume-Yes "true";\n');
}

/** Returns a package.json with the package's dependencies. */
async function downloadsOf(source: string): Promise<string> {
  const { dependencies }: { dependencies: object } = JSON.parse(await readFile(join(source, "package.json"), "utf8"));
  return manifestOf(dependencies);
}

function manifestOf(dependencies: object): string {
  return JSON.stringify({ dependencies, allowScripts: { node: true } });
}

async function installNpm(root: string, manifests: readonly string[]): Promise<void> {
  const install = async (cwd: string, manifest: string) => {
    await mkdir(cwd, { recursive: true });
    await writeFile(join(cwd, "package.json"), manifest);
    const env = { npm_config_cache: join(root, "root/.npm") };
    await run("npm", ["install", "--no-audit", "--no-fund", "--no-update-notifier"], { cwd, env });
  };
  for (const manifest of new Set(manifests)) {
    await install(join(root, "scratch"), manifest);
    await rm(join(root, "scratch"), { recursive: true });
  }
  await install(join(root, "usr/lib/nodejs"), manifestOf({ node: NODE_VERSION, npm: "11" }));
  const script = `mkdir usr/bin; chmod 700 root
    ln -s ../lib/nodejs/node_modules/.bin/node ../lib/nodejs/node_modules/.bin/npm usr/bin
    printf '%s\n' offline=true prefix=/usr/local "registry=$(npm config get registry)" > root/.npmrc`;
  await run("sh", ["-ec", script], { cwd: root });
}
