/**
 * Checks I7 and I8 as the clients of one node see them: a node never goes back to something older than what it has
 * shown or acknowledged for a tag. A read that begins after a write was acknowledged shows that write, one that had
 * seen it, or a concurrent one. After a delete the tag does not come back with a value that the delete had seen. A
 * write has seen everything that the node had shown. With causal tokens the same holds for one client across all nodes:
 * a read with a token is answered with no less than what its client has seen. Only a delete makes a tag unknown again.
 */

import type { Origin } from "../../shared/cluster/identity.ts";
import { type CausalToken, encodeCausalToken, parseCausalToken } from "../../shared/crdt/causal-token.ts";
import type { RegisterKey } from "../../shared/crdt/register.ts";
import { CAUSAL_TOKEN_DOTS_MAX } from "../../shared/limits.ts";
import type { Findings } from "../model/findings.ts";
import { hasSeen, keyNameOf, nameOf, type Oracle, type Written } from "../model/oracle.ts";

export class Sessions {
  readonly #oracle: Oracle;
  readonly #findings: Findings;
  /** What each node has shown, and each client seen, of each tag; without what another of these writes had seen. */
  readonly #shown = new Map<string, readonly Written[]>();
  /** For each node and client, the highest sequence number of each origin that it has shown or seen. */
  readonly #seen = new Map<string, Map<Origin, number>>();

  constructor(oracle: Oracle, findings: Findings) {
    this.#oracle = oracle;
    this.#findings = findings;
  }

  /** Returns the writes that a request which begins now must not fall behind. `who` is a node or a client. */
  before(who: string, key: RegisterKey): readonly Written[] {
    return this.#shown.get(`${who} ${keyNameOf(key)}`) ?? [];
  }

  /** Called when `node` has lost data: it may show older writes again, and no node has to show what is lost. */
  lost(node: string): void {
    for (const name of this.#shown.keys()) if (name.startsWith(`${node} `)) this.#shown.delete(name);
    this.#seen.delete(node);
    for (const [name, shown] of this.#shown) {
      const left = shown.filter(({ version }) => this.#oracle.at(version.dot) !== undefined);
      this.#shown.set(name, left);
    }
    // A token keeps the earlier ops of an origin whose latest are lost: its client is still owed those.
    for (const seen of this.#seen.values()) {
      for (const [origin, latest] of seen) {
        let seq = latest;
        while (seq > 0 && this.#oracle.at({ origin, seq }) === undefined) seq -= 1;
        if (seq > 0) seen.set(origin, seq);
        else seen.delete(origin);
      }
    }
  }

  /** The `Meridian-Min-Version` that a client sends; `undefined` before it has seen anything. */
  seenBy(who: string): CausalToken | undefined {
    const seen = this.#seen.get(who);
    if (seen === undefined || seen.size === 0) return undefined;
    return encodeCausalToken([...seen].slice(0, CAUSAL_TOKEN_DOTS_MAX).map(([origin, seq]) => ({ origin, seq })));
  }

  /** Notes that a node has shown `written`, or that a client has seen it. */
  told(who: string, key: RegisterKey, written: Written): void {
    const others = this.before(who, key).filter(({ version }) => !hasSeen(written, version.dot));
    this.#shown.set(`${who} ${keyNameOf(key)}`, [...others.filter((other) => other !== written), written]);
    const { origin, seq } = written.version.dot;
    const seen = this.#seen.get(who) ?? new Map<Origin, number>();
    this.#seen.set(who, seen.set(origin, Math.max(seq, seen.get(origin) ?? 0)));
  }

  /** Checks a write that was acknowledged at `node`, which had shown `before` when the request began. */
  wrote(node: string, key: RegisterKey, written: Written, before: readonly Written[]): void {
    for (const earlier of before) {
      if (earlier === written || hasSeen(written, earlier.version.dot) || this.#oracle.isForgotten(earlier)) continue;
      const what = `${keyNameOf(key)}: ${nameOf(written.version.dot)} has not seen ${nameOf(earlier.version.dot)}`;
      this.#findings.add("I8 causality", `${node} had shown what it overwrote: ${what}`);
    }
    this.told(node, key, written);
  }

  /**
   * Checks a read that was answered with `token`. `before` is all that `who` had shown or seen when it began.
   * @returns the write that the read showed.
   */
  read(who: string, key: RegisterKey, token: string, before: readonly Written[]): Written | undefined {
    const [dot] = parseCausalToken(token);
    if (dot === undefined) return undefined;
    const written = this.#oracle.at(dot);
    if (written === undefined) {
      this.#findings.add("I4 dot uniqueness", `${who} shows ${nameOf(dot)}, which nobody has written`);
      return undefined;
    }
    for (const earlier of before) {
      if (!hasSeen(earlier, dot)) continue;
      const invariant = earlier.version.value.kind === "removed" ? "I7 no resurrection" : "I8 causality";
      const what = `${keyNameOf(key)} shows ${nameOf(dot)} after ${nameOf(earlier.version.dot)}, which had seen it`;
      this.#findings.add(invariant, `${who}: ${what}`);
    }
    this.told(who, key, written);
    return written;
  }

  /**
   * Checks a read that found no such tag. If `who` had shown or seen a write of it, there must be a delete that this
   * write had not seen: of the tag, or of a manifest that the tag has named since.
   */
  missed(who: string, key: RegisterKey, before: readonly Written[]): void {
    for (const earlier of before) {
      const since = this.#oracle.writesTo(key).filter(({ version }) => !hasSeen(earlier, version.dot));
      // Without any, even `earlier` was lost with its disk while the read was under way.
      if (since.length === 0 || since.some((written) => this.#mayHide(written))) continue;
      const what = `${keyNameOf(key)} is unknown after ${nameOf(earlier.version.dot)}, and nobody has deleted it`;
      this.#findings.add("I8 causality", `${who}: ${what}`);
    }
  }

  /** Checks a list that has the tag: some write that nothing in `before` had seen must have set it. */
  listed(who: string, key: RegisterKey, before: readonly Written[]): void {
    const isSince = ({ version }: Written): boolean => !before.some((earlier) => hasSeen(earlier, version.dot));
    const since = this.#oracle.writesTo(key).filter(isSince);
    if (since.length === 0 || since.some(({ version }) => version.value.kind === "tag")) return;
    this.#findings.add("I7 no resurrection", `${who}: ${keyNameOf(key)} is listed after it was deleted`);
  }

  /** Checks a list without a manifest whose push `token` names: there must be a delete that the push had not seen. */
  unlisted(who: string, key: RegisterKey, token: string): void {
    const pushes = parseCausalToken(token).flatMap((dot) => this.#oracle.at(dot) ?? []);
    const isSince = ({ version }: Written): boolean => !pushes.some((push) => hasSeen(push, version.dot));
    const isDeleted = this.#oracle.writesTo(key).some((one) => isSince(one) && one.version.value.kind === "removed");
    // Without a push, it was lost with its disk while the read was under way.
    this.#findings.expect(isDeleted || pushes.length === 0, "I8 causality", () => `${who} lack ${keyNameOf(key)}`);
  }

  #mayHide({ key, version: { value } }: Written): boolean {
    if (key.kind !== "tag" || value.kind !== "tag") return true;
    const links = this.#oracle.writesTo({ kind: "manifest", repo: key.repo, digest: value.digest });
    return links.some(({ version }) => version.value.kind === "removed");
  }
}
