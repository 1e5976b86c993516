/**
 * Checks what becomes durable, and in which order:
 * - I4: a dot has the same content on every disk.
 * - I3, in part: an op is on the disk of its origin before any other node holds it, and before the client who wrote it
 *   gets an answer. `convergence.ts` checks that it is not lost later.
 * - I18: an origin announces no boot number twice, and none before it is durable.
 * - I19: the timestamps of an origin stay near its own clock, and rise unless that was set back far.
 * - I9 and I12: the bytes of a blob are durable, and match its digest, before its name is.
 */
import { parseCausalToken } from "../../shared/crdt/causal-token.ts";
import { wallMsOf } from "../../shared/crdt/hlc.ts";
import type { RegisterKey, RegisterValue } from "../../shared/crdt/register.ts";
import { CLOCK_AHEAD_MS_MAX, HLC_AHEAD_MS_MAX } from "../../shared/limits.ts";
import type { Digest } from "../../shared/oci/digest.ts";
import type { NodeHost, Started } from "../host/node-host.ts";
import type { Findings } from "../model/findings.ts";
import { keyNameOf, nameOf, type Oracle, type Written } from "../model/oracle.ts";

/** A write that was acknowledged to a client. */
export type Acknowledged = {
  readonly host: { readonly name: string };
  readonly key: RegisterKey;
  readonly value: RegisterValue;
  readonly token: string | undefined;
};

export class Durability {
  readonly #oracle: Oracle;
  readonly #findings: Findings;
  readonly #latest = new Map<string, bigint>();
  readonly #boots = new Map<string, number>();

  constructor(oracle: Oracle, findings: Findings) {
    this.#oracle = oracle;
    this.#findings = findings;
  }

  /** Called when an op is in the log on `holder`'s disk. */
  durable(op: Uint8Array, holder: NodeHost): void {
    const { dot, isNew, isSame } = this.#oracle.learn(op, (held) => holder.holds(held));
    this.#findings.expect(isSame, "I4 dot uniqueness", () => `${nameOf(dot)} has two contents, seen at ${holder.name}`);
    const origin = holder.node?.self.origin;
    this.#findings.expect(
      !isNew || origin === undefined || origin === dot.origin,
      "I3 no lost acknowledged op",
      () => `${holder.name} holds ${nameOf(dot)}, which is not durable at its origin`,
    );
    const hlc = isNew ? this.#oracle.at(dot)?.version.hlc : undefined;
    if (hlc === undefined) return;
    const latest = this.#latest.get(dot.origin) ?? -1n;
    const wasSetBack = holder.clock.setBackMs > HLC_AHEAD_MS_MAX - CLOCK_AHEAD_MS_MAX;
    this.#findings.expect(
      hlc > latest || wasSetBack,
      "I19 clock",
      () => `${nameOf(dot)} is older than the op before it`,
    );
    this.#latest.set(dot.origin, hlc);
    // A node adopts the time of a peer only up to a limit ahead of its own clock.
    const aheadMs = origin === dot.origin ? wallMsOf(hlc) - holder.clock.latestMs : 0;
    this.#findings.expect(
      aheadMs <= CLOCK_AHEAD_MS_MAX,
      "I19 clock",
      () => `${holder.name} wrote ${nameOf(dot)} ${aheadMs} ms ahead of all that its clock has ever shown`,
    );
  }

  /** Called when ops were lost with the only disk that held them: their numbers and timestamps may be used again. */
  lost(): void {
    this.#latest.clear();
    for (const { version } of this.#oracle.all()) {
      const latest = this.#latest.get(version.dot.origin) ?? -1n;
      if (version.hlc > latest) this.#latest.set(version.dot.origin, version.hlc);
    }
  }

  /** Called when the origin's directory was restored or copied: it may announce earlier boots again. */
  repeated(origin: string): void {
    this.#boots.delete(origin);
  }

  /** Checks that a blob was durable before a row named it. `kept` is the digest of the bytes that the disk has. */
  named(blob: Digest, kept: Digest | undefined, holder: NodeHost): void {
    const isAbsent = (): string => `${holder.name} says that ${blob} is durable, and its disk does not have it`;
    this.#findings.expect(kept !== undefined, "I9 visibility closure", isAbsent);
    const isOther = (): string => `${holder.name} keeps ${kept} under the name of ${blob}`;
    this.#findings.expect(kept === undefined || kept === blob, "I12 blob integrity", isOther);
  }

  /** Called when a process begins to answer. Others tell its starts apart by the boot number, which must be new. */
  started({ holder, origin, boot, durableBoot }: Started): void {
    this.#findings.expect(
      boot > (this.#boots.get(origin) ?? 0),
      "I18 identity",
      () => `${holder.name} starts as boot ${boot} of ${origin}, which was started before`,
    );
    this.#findings.expect(
      boot <= durableBoot,
      "I18 identity",
      () => `${holder.name} says boot ${boot}, and its disk holds ${durableBoot}`,
    );
    this.#boots.set(origin, Math.max(boot, this.#boots.get(origin) ?? 0));
  }

  /** Returns the op behind an acknowledgement, which must be durable by now. */
  acknowledged({ host, key, value, token }: Acknowledged): Written | undefined {
    const seen = new Map((token === undefined ? [] : parseCausalToken(token)).map(({ origin, seq }) => [origin, seq]));
    const isNamed = ({ version: { dot } }: Written): boolean => seen.get(dot.origin) === dot.seq;
    const written = this.#oracle
      .writesTo(key)
      .filter(
        ({ version }) => sameValue(version.value, value) && version.dot.seq <= (seen.get(version.dot.origin) ?? 0),
      )
      // Sorted, because a history is checked when all ops are known, in whatever order they were learnt. The op that
      // the token names comes last. It may name another origin for another register that was written, and the sequence
      // numbers of two origins can't be compared.
      .toSorted((left, right) => {
        if (isNamed(left) !== isNamed(right)) return isNamed(left) ? 1 : -1;
        return left.version.dot.seq - right.version.dot.seq;
      })
      .at(-1);
    this.#findings.expect(
      written !== undefined,
      "I3 no lost acknowledged op",
      () => `${host.name} acknowledged ${keyNameOf(key)} ${value.kind}, and no such op is durable`,
    );
    return written;
  }
}

function sameValue(left: RegisterValue, right: RegisterValue): boolean {
  if (left.kind === "tag") return right.kind === "tag" && left.digest === right.digest;
  return left.kind === right.kind;
}
