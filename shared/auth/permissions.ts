import { compileGlob, type Glob } from "../glob/glob.ts";
import { isRepositoryName } from "../oci/reference.ts";
import type { Grant } from "./account.ts";
import { ANONYMOUS, type Permission } from "./caller.ts";
import { granteeOf } from "./group.ts";

type CompiledGrant = { readonly grant: Grant; readonly glob: Glob };
/** Grants indexed by the first path component that they can match. `undefined` holds those for any other component. */
type GrantsByRoot = ReadonlyMap<string | undefined, readonly CompiledGrant[]>;
export type GroupsByMember = Pick<ReadonlyMap<string, readonly string[]>, "get">;

const EVERYTHING = "**";
const LITERAL_ROOT = /^[a-z0-9][\w.-]*(?=\/|$)/;

/** Evaluates a set of grants. Grants to `anonymous` apply to every account, and grants to a group to its members. */
export class Permissions {
  readonly grants: readonly Grant[];
  readonly #byName: ReadonlyMap<string, readonly Grant[]>;
  readonly #groups: GroupsByMember;
  readonly #globs = new Map<string, Glob>();
  readonly #compiled = new Map<string, GrantsByRoot>();

  /** `admins` have every permission without a grant. */
  constructor(grants: readonly Grant[], admins: readonly string[], groups: GroupsByMember = new Map()) {
    this.#groups = groups;
    this.grants = grants;
    const implicit = admins.map((who): Grant => ({ who, right: "admin", match: EVERYTHING }));
    this.#byName = Map.groupBy([...implicit, ...grants], ({ who }) => who);
  }

  /** Returns the permissions of one login of an account, which has `extra` too. They say nothing of other accounts. */
  forLogin(who: string, extra: readonly Grant[]): Permissions {
    return new Permissions([...this.grantsOf(who), ...extra], [], new Map([[who, this.groupsOf(who)]]));
  }

  groupsOf(who: string): readonly string[] {
    return this.#groups.get(who) ?? [];
  }

  grantsOf(who: string): readonly Grant[] {
    const names = new Set([who, ...this.groupsOf(who).map(granteeOf), ANONYMOUS]);
    return [...names].flatMap((name) => this.#byName.get(name) ?? []);
  }

  /** Returns a grant that gives `who` the permission on a repository. Stored grants call the permission `right`. */
  find(who: string, right: Permission, repo: string): Grant | undefined {
    const byRoot = this.#compiled.getOrInsertComputed(who, () => this.#compile(who));
    const slash = repo.indexOf("/");
    const compiled = byRoot.get(slash < 0 ? repo : repo.slice(0, slash)) ?? byRoot.get(undefined) ?? [];
    const isValid = isRepositoryName(repo);
    return compiled.find(
      ({ grant, glob }) =>
        givesPermission(grant, right) && (grant.match === EVERYTHING || (isValid && glob.matches(repo))),
    )?.grant;
  }

  /** Returns a grant that gives the permission on all that a glob can match. Only `PREFIX/**` contains other globs. */
  findCovering(who: string, right: Permission, match: string): Grant | undefined {
    if (isRepositoryName(match)) return this.find(who, right, match);
    return this.grantsOf(who).find((grant) => givesPermission(grant, right) && contains(grant.match, match));
  }

  /** Whether the account has grants of its own, not counting those of its groups and of `anonymous`. */
  hasGrants(who: string): boolean {
    return this.#byName.has(who);
  }

  /** Whether the account or one of its groups has a grant. Those of `anonymous` do not count. */
  isGrantee(who: string): boolean {
    return this.hasGrants(who) || this.groupsOf(who).some((group) => this.hasGrants(granteeOf(group)));
  }

  administeredBy(who: string): readonly string[] {
    return [...new Set(this.grantsOf(who).flatMap(({ right, match }) => (right === "admin" ? match : [])))];
  }

  /** Returns the globs on which the account has the permission. */
  globsOf(who: string, right: Permission): readonly Glob[] {
    const grants = this.grantsOf(who).filter((grant) => givesPermission(grant, right));
    return grants.map(({ match }) => this.#globs.getOrInsertComputed(match, compileGlob));
  }

  /** Whether the account has the permission on any glob. */
  hasAnywhere(who: string, right: Permission): boolean {
    return this.grantsOf(who).some((grant) => givesPermission(grant, right));
  }

  isClusterAdmin(who: string): boolean {
    return this.findCovering(who, "admin", EVERYTHING) !== undefined;
  }

  isClusterViewer(who: string): boolean {
    return this.findCovering(who, "view", EVERYTHING) !== undefined;
  }

  /** Indexes the grants, so that a request need not try every glob of every group. Preserves their order. */
  #compile(who: string): GrantsByRoot {
    const anywhere: CompiledGrant[] = [];
    const byRoot = new Map<string | undefined, CompiledGrant[]>([[undefined, anywhere]]);
    for (const grant of this.grantsOf(who)) {
      const compiled = { grant, glob: this.#globs.getOrInsertComputed(grant.match, compileGlob) };
      const root = LITERAL_ROOT.exec(grant.match)?.[0];
      if (root === undefined) for (const list of byRoot.values()) list.push(compiled);
      else byRoot.getOrInsertComputed(root, () => [...anywhere]).push(compiled);
    }
    return byRoot;
  }
}

/** Whether `outer` matches everything that `inner` can. Conservative: false when in doubt. */
export function isWithin(inner: string, outer: string): boolean {
  return isRepositoryName(inner) ? compileGlob(outer).matches(inner) : contains(outer, inner);
}

export function givesPermission(grant: Grant, right: Permission): boolean {
  return grant.right === right || grant.right === "admin";
}

function contains(outer: string, inner: string): boolean {
  if (outer === EVERYTHING || outer === inner) return true;
  return outer.endsWith("/**") && isRepositoryName(outer.slice(0, -3)) && inner.startsWith(outer.slice(0, -2));
}
