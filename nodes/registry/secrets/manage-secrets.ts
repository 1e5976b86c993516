/** Sets and removes secrets. Errors and audit entries name a secret, and never quote its value. */
import { SECRETS } from "../../../shared/auth/secret.ts";
import { isSecretName, SECRET_BYTES_MAX, SECRET_NAME_RULE } from "../../../shared/auth/secret-name.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { hasLiveVersion } from "../../../shared/crdt/document.ts";
import { formatSize } from "../../../shared/format.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import { expectMembersUpgraded } from "../../cluster/membership/outdated-members.ts";
import { awaitReplication, type SyncBarrierDeps } from "../../cluster/replication/sync-barrier.ts";
import { encryptSecret } from "../../cluster/secrets/encryption.ts";
import type { KeyRing } from "../../cluster/secrets/key-ring.ts";
import type { Secrets } from "../../cluster/secrets/secrets.ts";
import type { Random } from "../../ports/random.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

type Deps = SyncBarrierDeps & {
  readonly random: Random;
  readonly metadata: Metadata;
  readonly keyRing: KeyRing;
  readonly secrets: Pick<Secrets, "list" | "stolenMachines">;
  readonly accounts: Pick<Accounts, "auditLog">;
};

type SetSecret = { readonly actor: string; readonly name: string; readonly value: string };

export class ManageSecrets {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /**
   * Returns the members that cannot read the new value yet.
   * @throws {RegistryError} for a bad name or value; `UNSUPPORTED` (409) while a member runs an earlier release.
   */
  async set({ actor, name, value }: SetSecret, signal: AbortSignal): Promise<readonly NodeId[]> {
    const { metadata, keyRing, secrets, accounts, random } = this.#deps;
    expectName(name);
    expectValue(value);
    expectMembersUpgraded(this.#deps, "cannot set a secret", "secrets");

    const { id: clusterKey, key } = keyRing.create();
    try {
      // The key is durable first, so that no crash leaves a secret that nobody can read.
      await keyRing.flush();
      await metadata.transact(actor, async (transaction) => {
        const encrypted = encryptSecret(name, value, key, random);
        await transaction.putDocument(SECRETS, name, { clusterKey, encrypted, excludes: secrets.stolenMachines() });
        await accounts.auditLog.append(transaction, { action: "secret.set", subject: name });
      });
    } finally {
      keyRing.discard(clusterKey);
    }
    const lackingDocument = await awaitReplication(this.#deps, signal);
    const lackingKey = this.#deps.directory
      .reachable()
      .filter(({ nodeInfo }) => !lackingDocument.includes(nodeInfo.node))
      .map(async (peer) => ((await keyRing.awaitStored(peer, [clusterKey], signal)) ? [] : [peer.nodeInfo.node]));
    return [...lackingDocument, ...(await Promise.all(lackingKey)).flat()].toSorted();
  }

  /** @throws {RegistryError} `NAME_UNKNOWN`; `UNSUPPORTED` (409) while the secret is in use. */
  async remove(actor: string, name: string): Promise<void> {
    const { metadata, secrets, accounts } = this.#deps;
    expectName(name);
    await metadata.transact(actor, async (transaction) => {
      if (!hasLiveVersion(await transaction.document(SECRETS, name))) {
        const hint = "meridian secret list shows the names";
        throw new RegistryError("NAME_UNKNOWN", { hint }, { message: `there is no secret ${name}` });
      }
      const { usedBy = [] } = secrets.list().find((secret) => secret.name === name) ?? {};
      if (usedBy.length > 0) {
        const message = `the secret ${name} is in use: ${usedBy.join(", ")}`;
        const hint = "change what uses it first; meridian secret set replaces its value";
        throw new RegistryError("UNSUPPORTED", { usedBy, hint }, { status: 409, message });
      }
      await accounts.auditLog.appendDelete(transaction, { action: "secret.remove", subject: name });
      await transaction.deleteDocument(SECRETS, name);
    });
  }
}

/** A wrong name is not quoted, because it may be the value. */
function expectName(name: string): void {
  if (!isSecretName(name)) throw new RegistryError("NAME_INVALID", undefined, { message: `give ${SECRET_NAME_RULE}` });
}

function expectValue(value: string): void {
  if (value === "" || !value.isWellFormed()) {
    throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message: "the value is empty, or is not text" });
  }
  if (Buffer.byteLength(value) <= SECRET_BYTES_MAX) return;
  const message = `a secret has at most ${formatSize(SECRET_BYTES_MAX)}`;
  throw new RegistryError("SIZE_INVALID", undefined, { status: 413, message });
}
