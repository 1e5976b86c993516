/** Runs the pods of rendered releases as processes on one `PrivateMachine`, each with a loopback address of its own. */
import { appendFile, mkdir, mkdtemp, readFile, rename, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Type } from "typebox";
import { ConfigMap, objectsIn } from "./chart.ts";
import type { Daemon, PrivateMachine } from "./private-machine.ts";

export type Files = Readonly<Record<string, string>>;
/** Those of a namespace, by name. */
export type Secrets = Readonly<Record<string, Files>>;

const Mount = Type.Object({ name: Type.String(), mountPath: Type.String() });
const Item = Type.Object({ key: Type.String(), path: Type.String() });
const Source = Type.Object({ secret: Type.Object({ name: Type.String(), items: Type.Array(Item) }) });
const Volume = Type.Object({
  name: Type.String(),
  secret: Type.Optional(Type.Object({ secretName: Type.String() })),
  projected: Type.Optional(Type.Object({ sources: Type.Array(Source) })),
});
const Variable = Type.Object({ name: Type.String(), value: Type.Optional(Type.String()) });
const PodSpec = Type.Object({
  volumes: Type.Array(Volume),
  containers: Type.Array(Type.Object({ volumeMounts: Type.Array(Mount), env: Type.Array(Variable) })),
});
const StatefulSet = Type.Object({ spec: Type.Object({ template: Type.Object({ spec: PodSpec }) }) });

export class Pod {
  readonly name: string;
  readonly address: string;
  /** Stands for the root of the pod's file system. */
  readonly root: string;
  readonly #machine: PrivateMachine;
  #rendered = "";
  #daemon: Daemon | undefined;

  constructor(machine: PrivateMachine, name: string, address: string) {
    this.#machine = machine;
    this.name = name;
    this.address = address;
    this.root = join(machine.folder, name);
  }

  /** Adds the pod's DNS name to the machine's /etc/hosts. */
  async register(): Promise<void> {
    const hosts = join(this.#machine.folder, "hosts");
    await appendFile(hosts, `${this.address} ${this.name}.${this.name.replace(/-\d+$/, "")}-headless.default.svc\n`);
    await this.#machine.shell("mount --bind hosts /etc/hosts");
  }

  /** Creates the pod anew, so that only its volume is kept. */
  async start(rendered: string, secrets: Secrets): Promise<void> {
    await this.stop();
    await Promise.all(["etc", "tmp"].map((name) => rm(join(this.root, name), { recursive: true, force: true })));
    this.#rendered = rendered;
    await this.mount(secrets);
    const text = objectsIn(rendered, ConfigMap)[0]?.data[`${this.name}.yaml`] ?? "";
    const local = text.replaceAll(/ (?=\/(?:etc|tmp|data)\b)/g, ` ${this.root}`).replaceAll("0.0.0.0", this.address);
    await writeFile(join(this.root, "node.yaml"), local);
    const variables = objectsIn(rendered, StatefulSet)[0]?.spec.template.spec.containers[0]?.env ?? [];
    const env = Object.fromEntries(
      variables.map(({ name, value }) => [name, value?.replace(/^(?=\/etc\/)/, this.root)]),
    );
    this.#daemon = this.#machine.daemon(this.name, `meridian serve --config ${this.name}/node.yaml`, env);
  }

  async stop(): Promise<void> {
    await this.#daemon?.kill();
  }

  /** Updates the mounted Secrets. */
  async mount(secrets: Secrets): Promise<void> {
    const spec = objectsIn(this.#rendered, StatefulSet)[0]?.spec.template.spec;
    for (const { name, mountPath } of spec?.containers[0]?.volumeMounts ?? []) {
      const { secret, projected } = spec?.volumes.find((volume) => volume.name === name) ?? {};
      const items = (projected?.sources ?? []).flatMap((source) =>
        source.secret.items.map(({ key, path }) => [path, secrets[source.secret.name]?.[key]] as const),
      );
      const files = secret === undefined ? items : Object.entries(secrets[secret.secretName] ?? {});
      if (files.length > 0) await swapIn(join(this.root, mountPath), files);
    }
  }

  async log(): Promise<string> {
    return await readFile(join(this.#machine.folder, `${this.name}.log`), "utf8");
  }
}

/** As the kubelet does it: read-only files, behind the symlink `..data`, which one rename replaces. */
async function swapIn(directory: string, files: readonly (readonly [string, string | undefined])[]): Promise<void> {
  await mkdir(directory, { recursive: true });
  const version = await mkdtemp(join(directory, "..version"));
  for (const [path, text] of files) {
    if (text === undefined) continue;
    await mkdir(dirname(join(version, path)), { recursive: true });
    await writeFile(join(version, path), text, { mode: 0o440 });
  }
  await symlink(version, join(directory, "..new"));
  await rename(join(directory, "..new"), join(directory, "..data"));
  for (const name of new Set(files.map(([path]) => path.replace(/\/.*/, "")))) {
    await symlink(join("..data", name), join(directory, `${name}.new`));
    await rename(join(directory, `${name}.new`), join(directory, name));
  }
}
