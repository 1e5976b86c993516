/** Remembers who was put into the one group of the scenario, what it was granted, and what ended either. */
import type { Permissions } from "../../shared/auth/permissions.ts";
import type { Dot, VersionVector } from "../../shared/crdt/version-vector.ts";

export const GROUP = "team";

/** The ops of one request, and what its node held before and after: ops arrive while a request runs. */
export type Span = {
  readonly first: Dot;
  readonly last: Dot;
  readonly before: VersionVector;
  readonly after: VersionVector;
};

export type Examine = (what: string, id: string, works: boolean) => void;

export class GroupOracle {
  /** `holder` is `undefined` for an htpasswd name. */
  readonly added: (Span & { readonly name: string; readonly holder: object | undefined })[] = [];
  readonly takenOut: (Span & { readonly name: string })[] = [];
  readonly granted: (Span & { readonly repo: string })[] = [];
  readonly removals: Span[] = [];

  check(
    rights: Permissions,
    held: VersionVector,
    holderOf: (name: string) => object | undefined,
    examine: Examine,
  ): void {
    const removals = this.removals.filter(({ last }) => held.includes(last));
    const isOfRemovedGroup = (change: Span): boolean => removals.some((removal) => !this.#mayKnow(change, removal));

    for (const [name, additions] of Map.groupBy(this.added, (one) => one.name)) {
      const exits = this.takenOut.filter((one) => one.name === name && held.includes(one.last));
      const isBeaten = exits.some(({ first }) => !additions.some(({ after }) => after.includes(first)));
      const haveAllEnded = additions.every(
        (one) =>
          one.holder !== holderOf(name) ||
          isOfRemovedGroup(one) ||
          exits.some(({ before }) => before.includes(one.last)),
      );
      if (isBeaten || haveAllEnded) examine("membership", `of ${name}`, rights.groupsOf(name).includes(GROUP));
    }
    for (const [repo, grants] of Map.groupBy(this.granted, (one) => one.repo)) {
      const works = rights.find(`group:${GROUP}`, "pull", repo) !== undefined;
      if (grants.every(isOfRemovedGroup)) examine("group right", `on ${repo}`, works);
    }
  }

  /** A node also learns of a removal from a later change of the group that arrives ahead of it. */
  #mayKnow(change: Span, removal: Span): boolean {
    const known = new Set([change]);
    for (const { after } of known) {
      for (const other of [...this.added, ...this.removals]) if (after.includes(other.first)) known.add(other);
    }
    return known.has(removal);
  }
}
