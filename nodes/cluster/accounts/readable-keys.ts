/** Turns the records of signing keys into keys that this node can use. */
import type { SigningKey, StoredSigningKey } from "../../../shared/auth/account.ts";
import { defined } from "../../../shared/defined.ts";
import type { Random } from "../../ports/random.ts";
import type { KeyRing } from "../secrets/key-ring.ts";

type Deps = { readonly random: Random; readonly keyRing: Pick<KeyRing, "get">; readonly isRescue: boolean };

export class ReadableKeys {
  readonly #deps: Deps;
  #local: SigningKey | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /**
   * A node that can read none of the keys signs with one that exists only in its memory, so that people can still log in
   * there. That is so in rescue mode, after a leave, and until a lost key is replaced.
   */
  of(records: readonly StoredSigningKey[]): readonly SigningKey[] {
    const keys = records.flatMap((record) => this.#read(record) ?? []);
    if (keys.length > 0 || records.length === 0) return keys;
    this.#local ??= newPlainKey(this.#deps.random);
    return [this.#local];
  }

  /** An empty secret makes no key, because anybody could sign with it. */
  #read({ id, secret: plain = "", clusterKey, excludes }: StoredSigningKey): SigningKey | undefined {
    const { keyRing, isRescue } = this.#deps;
    const secret = clusterKey === undefined ? plain : Buffer.from(keyRing.get(clusterKey) ?? []).toString("base64url");
    return secret === "" || isRescue ? undefined : { id, secret, ...defined({ excludes }) };
  }
}

export function newKeyId(random: Random): string {
  return Buffer.from(random.bytes(9)).toString("base64url");
}

export function newPlainKey(random: Random): SigningKey {
  return { id: newKeyId(random), secret: Buffer.from(random.bytes(32)).toString("base64url") };
}
