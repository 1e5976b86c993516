/**
 * Reads the cluster's secrets from memory, and knows what uses each. Of concurrent changes the latest `set` wins, also
 * over a removal, because something may have begun to use the secret.
 */
import type { AlertJson } from "../../../shared/api/cluster.ts";
import { exclusionsOf, type KeyExclusions, machinesNotIn } from "../../../shared/auth/key-exclusions.ts";
import { SECRETS, STOLEN_MACHINES, STOLEN_MACHINES_NAME, type StoredSecret } from "../../../shared/auth/secret.ts";
import { Listeners } from "../../../shared/collections/listeners.ts";
import type { ClusterDocument, DocumentVersion } from "../../../shared/crdt/document.ts";
import type { SecretUse } from "../../../shared/policy/secret-uses.ts";
import type { Ports } from "../../ports/ports.ts";
import { DocumentView } from "../../storage/documents/document-view.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Transaction } from "../../storage/writer/transaction.ts";
import { decryptSecret } from "./encryption.ts";
import type { KeyRing } from "./key-ring.ts";

/** A key arrives a moment after its document. Only one that takes longer is worth an alert. */
const KEY_DELAY_MS = 3_000;

export type SecretViews = {
  readonly values: DocumentView<StoredSecret>;
  readonly stolenMachines: DocumentView<KeyExclusions>;
};

export type SecretState = {
  readonly name: string;
  /** The write that is in force; `undefined` for a secret that is in use, but not set. */
  readonly write: DocumentVersion<StoredSecret> | undefined;
  /** Whether this node can decrypt it. */
  readonly isReadable: boolean;
  /** The evicted or replaced machines that may have the value. */
  readonly knownTo: readonly string[];
  readonly usedBy: readonly string[];
};

type Deps = Pick<Ports, "clock"> & {
  readonly metadata: Pick<Metadata, "self">;
  readonly keyRing: Pick<KeyRing, "get" | "onChange">;
  /** Lists every use of a secret. `wiring/parts.ts` joins those of all sections. */
  readonly uses: () => readonly SecretUse[];
};

export async function openSecretViews(metadata: Metadata): Promise<SecretViews> {
  return {
    values: await DocumentView.open(metadata, SECRETS),
    stolenMachines: await DocumentView.open(metadata, STOLEN_MACHINES),
  };
}

export class Secrets {
  readonly #deps: Deps;
  readonly #views: SecretViews;
  readonly #stolenListeners = new Listeners();
  readonly #valueListeners = new Listeners<[name: string]>();
  /** By name, the key of each secret that this node could read at the last change. */
  #readable: ReadonlyMap<string, string>;
  /** Monotonic times at which secrets changed here since the start. */
  readonly #changedMs = new Map<string, number>();
  #stolen: KeyExclusions | undefined;

  constructor(deps: Deps, views: SecretViews) {
    this.#deps = deps;
    this.#views = views;
    this.#readable = this.#findReadable();
    for (const view of Object.values(views)) {
      view.onChange(() => {
        this.#stolen = undefined;
        this.#stolenListeners.notify();
      });
    }
    views.values.onChange((names) => {
      for (const name of names) this.#changedMs.set(name, deps.clock.monotonicMs());
    });
    // The ring also reports each change of the documents.
    deps.keyRing.onChange(() => {
      const before = this.#readable;
      this.#readable = this.#findReadable();
      for (const [name, key] of this.#readable) if (before.get(name) !== key) this.#valueListeners.notify(name);
    });
  }

  /** Calls `listener` when this node can read a new value of a secret, so that what has failed can be tried again. */
  readonly onValueChanged = this.#valueListeners.add;

  /** Calls `listener` when `stolenMachines` may have changed. */
  readonly onStolenChanged = this.#stolenListeners.add;

  /** Returns `undefined` if the secret is not set, or this node lacks its key. Never log, store or send the value. */
  read(name: string): string | undefined {
    const stored = versionInForce(this.#views.values.get(name))?.value;
    const key = stored && this.#deps.keyRing.get(stored.clusterKey);
    return key && decryptSecret(name, stored.encrypted, key);
  }

  /** Describes the secrets that are set or in use, sorted by name. */
  list(): readonly SecretState[] {
    const uses = Map.groupBy(this.#deps.uses(), ({ secret }) => secret);
    const names = new Set([...this.#views.values.all().map(({ name }) => name), ...uses.keys()]);
    return [...names].toSorted().map((name) => {
      const write = versionInForce(this.#views.values.get(name));
      const stored = write?.value;
      return {
        name,
        write,
        isReadable: this.#readable.has(name),
        knownTo: stored === undefined ? [] : machinesNotIn(this.stolenMachines(), stored.excludes),
        usedBy: uses.get(name)?.map(({ by }) => by) ?? [],
      };
    });
  }

  /** Includes what the secrets themselves record, because one may arrive before the document that its writer had. */
  stolenMachines(): KeyExclusions {
    const { values, stolenMachines } = this.#views;
    this.#stolen ??= exclusionsOf([
      ...(stolenMachines.get(STOLEN_MACHINES_NAME)?.versions ?? []).map(({ value }) => value && { excludes: value }),
      ...values.all().flatMap(({ versions }) => versions.map(({ value }) => value)),
    ]);
    return this.#stolen;
  }

  /** Records that a machine keeps its keys, so that every secret that was set without knowing this must change. */
  async recordStolen(transaction: Transaction, excludes: KeyExclusions): Promise<void> {
    const { versions } = await transaction.document(STOLEN_MACHINES, STOLEN_MACHINES_NAME);
    const all = [...versions.map(({ value }) => value && { excludes: value }), { excludes }];
    await transaction.putDocument(STOLEN_MACHINES, STOLEN_MACHINES_NAME, exclusionsOf(all));
  }

  /** What only this node can tell. `registry/secrets/secret-alerts.ts` has the alerts that hold for the whole cluster. */
  alerts(): readonly AlertJson[] {
    const { clock, metadata } = this.#deps;
    const isOverdue = (name: string): boolean =>
      clock.monotonicMs() - (this.#changedMs.get(name) ?? Number.NEGATIVE_INFINITY) > KEY_DELAY_MS;
    const lost = this.#views.values
      .all()
      .map(({ name }) => name)
      .filter((name) => !this.#readable.has(name) && isOverdue(name));
    if (lost.length === 0) return [];
    return [
      {
        severity: this.#deps.uses().some(({ secret }) => lost.includes(secret)) ? "critical" : "warning",
        kind: "secrets-lost",
        summary: `${metadata.self.node} cannot read these secrets: ${lost.join(", ")}`,
        cause: "no member that it reaches has their keys, and backups have none",
        advice: "set each again with meridian secret set NAME, unless a member that has them will return",
      },
    ];
  }

  #findReadable(): ReadonlyMap<string, string> {
    const keys = this.#views.values
      .all()
      .map((one) => [one.name, versionInForce(one)?.value?.clusterKey ?? ""] as const);
    return new Map(keys.filter(([, id]) => this.#deps.keyRing.get(id) !== undefined));
  }
}

function versionInForce(
  document: ClusterDocument<StoredSecret> | undefined,
): DocumentVersion<StoredSecret> | undefined {
  return document?.versions.find(({ value }) => value !== undefined);
}
