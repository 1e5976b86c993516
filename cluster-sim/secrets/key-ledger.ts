/** Judges secrets and keys by what the machines' disks have held. It knows nothing of how nodes hand keys over. */
import type { Node } from "../../nodes/node.ts";
import { signJwt, verifyJwt } from "../../shared/auth/cluster-jwt.ts";
import type { HostImage, NodeHost } from "../host/node-host.ts";
import type { StepRun } from "../steps/step-run.ts";

export const SECRETS_JUDGED = "secrets judged";
export const FORMER_MEMBERS_JUDGED = "former members judged";

const VALUE_PREFIX = "the value of ";

/** Each `set` has an actor of its own, so the author of a secret says what its value must be. */
export function valueSetBy(actor: string): string {
  return VALUE_PREFIX + actor;
}

export class KeyLedger {
  readonly #run: StepRun;
  readonly #hosts: readonly NodeHost[];
  /** The keys whose last copy among the members was on a disk that was lost, or whose machine was evicted. */
  readonly #destroyed = new Set<string>();

  constructor(run: StepRun, hosts: readonly NodeHost[]) {
    this.#run = run;
    this.#hosts = hosts;
  }

  /** Call this before `host` loses its disk, and while it is evicted. A leave excuses no loss. */
  excuseKeysOf(host: NodeHost, staying: readonly NodeHost[]): void {
    const elsewhere = staying.filter((other) => other !== host).map(({ keyFiles }) => keyFiles.image());
    for (const id of host.keyFiles.written.keys()) {
      if (!elsewhere.some((files) => files.has(id))) this.#destroyed.add(id);
    }
  }

  checkBackup({ store }: HostImage): void {
    const rows = Buffer.concat(store.rows.map(({ value }) => value));
    const keys = this.#hosts.flatMap(({ keyFiles }) =>
      Array.from(keyFiles.written.values(), (key) => Buffer.from(key)),
    );
    const forms = keys.flatMap((key) => [key, key.toString("base64url"), key.toHex()]);
    const isClean = ![VALUE_PREFIX, '"secret":', ...forms].some((form) => rows.includes(form));
    this.#run.findings.expect(isClean && keys.length > 0, "no backup has a key", () => `of ${keys.length} keys`);
    this.#run.count("backups judged");
  }

  /** Says why the healed `members` have not converged yet; `undefined` if they have. */
  divergenceOf(members: readonly Node[]): string | undefined {
    for (const node of members) {
      const { keys, keyRecords } = node.operations.accounts.directory.current;
      const context = { cluster: "simulation", nowMs: 0 };
      const token = signJwt({}, 60_000, { ...context, keys });
      const refusing = members.find(({ operations }) => {
        return verifyJwt(token, { ...context, keys: operations.accounts.directory.current.keys }) === undefined;
      });
      if (refusing !== undefined) return `${refusing.self.node} refuses the tokens of ${node.self.node}`;
      if (keyRecords.some(({ id }) => keys.every((key) => key.id !== id))) {
        return `${node.self.node} lacks a signing key`;
      }
      for (const { name, write, isReadable } of node.operations.secrets.list()) {
        const isElsewhere = members.some(({ operations }) => operations.secrets.read(name) !== undefined);
        const mayBeLost = !isElsewhere && this.#destroyed.has(write?.value?.clusterKey ?? "");
        if (!isReadable && !mayBeLost) return `${node.self.node} cannot read ${name}`;
      }
    }
    return undefined;
  }

  checkValues({ self, operations: { secrets } }: Node): void {
    const alerts = JSON.stringify(secrets.alerts());
    for (const { name, write } of secrets.list()) {
      const value = secrets.read(name);
      const isRight = value === undefined ? alerts.includes(name) : value === valueSetBy(write?.author.actor ?? "");
      this.#run.findings.expect(isRight, "secrets converge", () => `${self.node} has ${value} for ${name}: ${alerts}`);
      this.#run.count(value === undefined ? "lost secrets judged" : SECRETS_JUDGED);
    }
  }

  /** `former` has left or was evicted, and `member` belongs to the healed cluster. */
  checkShutOut(former: NodeHost, how: "left" | "evicted", { self, operations }: Node): void {
    const { written } = former.keyFiles;
    const expect = (isSo: boolean, what: string): void => {
      this.#run.findings.expect(isSo, "a former member has no key", () => `${former.name}, ${how}, ${what}`);
    };
    for (const { clusterKey = "" } of operations.accounts.directory.current.keyRecords) {
      expect(!written.has(clusterKey), `has had the signing key of ${self.node}`);
    }
    if (how === "left") expect(former.keyFiles.image().size === 0, "keeps key files");
    for (const { name, write, knownTo } of how === "left" ? [] : operations.secrets.list()) {
      if (!written.has(write?.value?.clusterKey ?? "")) continue;
      expect(knownTo.includes(former.name), `has had ${name}, which ${self.node} does not list`);
      this.#run.count("exposed secrets judged");
    }
    this.#run.count(FORMER_MEMBERS_JUDGED);
  }
}
