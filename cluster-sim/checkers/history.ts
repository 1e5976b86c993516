/**
 * Checks what clients of real processes were told, with the same checkers as in a simulated run: I3 by `durability.ts`,
 * I7 and I8 by `sessions.ts`. A history has only the order in which clients saw the answers. What the requests wrote,
 * and what their writers had seen, the oracle learns from the nodes' own logs.
 *
 * Requests overlap. Each is compared with what had been answered when its client sent it, which is before the node
 * received it. So a correct answer is never reported as wrong.
 */
import type { RegisterKey, RegisterValue } from "../../shared/crdt/register.ts";
import type { Findings } from "../model/findings.ts";
import type { Oracle, Written } from "../model/oracle.ts";
import { Durability } from "./durability.ts";
import { Sessions } from "./sessions.ts";

type TagRequest = {
  readonly client: string;
  readonly node: string;
  readonly key: RegisterKey & { readonly kind: "tag" };
  /** On the clock that all clients share. */
  readonly beganMs: number;
  readonly endedMs: number;
};

type Read = TagRequest & {
  /** Whether the request had a causal token of all that the client had seen. */
  readonly isAfter: boolean;
  /** Whether `node` knew less than that, and another node gave the answer. */
  readonly isPassedOn: boolean;
};

/** A request about a tag that succeeded, or a read that found no such tag. `token` is the answer's `Meridian-Version`. */
export type Answered =
  | (TagRequest & { readonly kind: "write"; readonly token: string; readonly value: RegisterValue })
  | (Read & { readonly kind: "read"; readonly token: string })
  | (Read & { readonly kind: "miss" });

type Before = { readonly atNode: readonly Written[]; readonly ofClient: readonly Written[] };

/** `oracle` must have learnt every op in the log of any node. */
export function checkHistory(history: readonly Answered[], oracle: Oracle, findings: Findings): void {
  const sessions = new Sessions(oracle, findings);
  const durability = new Durability(oracle, findings);
  const before = new Map<Answered, Before>();
  const begin = (answered: Answered): void => {
    const { client, node, key } = answered;
    before.set(answered, { atNode: sessions.before(node, key), ofClient: sessions.before(client, key) });
  };
  const end = (answered: Answered): void => {
    const { client, node, key } = answered;
    const { atNode, ofClient } = before.get(answered) ?? { atNode: [], ofClient: [] };
    if (answered.kind === "miss") {
      if (!answered.isPassedOn) sessions.missed(node, key, atNode);
      if (answered.isAfter) sessions.missed(client, key, ofClient);
      return;
    }
    const { token } = answered;
    if (answered.kind === "write") {
      const written = durability.acknowledged({ host: { name: node }, key, value: answered.value, token });
      if (written === undefined) return;
      sessions.wrote(node, key, written, atNode);
      sessions.told(client, key, written);
      return;
    }
    // An answer from another node: this one did not know it, and need not show it to the next client.
    const shown = answered.isPassedOn ? undefined : sessions.read(node, key, token, atNode);
    if (answered.isAfter) sessions.read(client, key, token, ofClient);
    else if (shown !== undefined) sessions.told(client, key, shown);
  };

  const moments = history.flatMap((answered) => [
    { atMs: answered.beganMs, happen: () => begin(answered) },
    { atMs: answered.endedMs, happen: () => end(answered) },
  ]);
  for (const { happen } of moments.toSorted((left, right) => left.atMs - right.atMs)) happen();
}
