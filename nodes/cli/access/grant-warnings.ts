/** Finds valid grants that cannot work. They only cause warnings, because a later change can make them work. */
import type { AccountJson, GrantJson } from "../../../shared/api/accounts.ts";
import { REPOSITORIES_API } from "../../../shared/api/repositories.ts";
import { UPSTREAMS_API } from "../../../shared/api/upstreams.ts";
import { type GroupsByMember, Permissions } from "../../../shared/auth/permissions.ts";
import { compileGlob } from "../../../shared/glob/glob.ts";
import { suggestRepositoryGlob } from "../../../shared/glob/suggest.ts";
import { PAGE_ENTRIES_MAX } from "../../../shared/limits.ts";
import { type ManagementClient, readAllPages } from "../remote/management-client.ts";
import { EXIT, ignoreErrors } from "../terminal/cli-error.ts";

/** Each search for a correction tries several globs on all repository names. */
const SUGGESTIONS_MAX = 100;

/** `permissions` are those that are in force afterwards. */
type Context = { readonly permissions: Permissions; readonly accounts: readonly AccountJson[] };

export function permissionsOf(grants: readonly GrantJson[], groups: GroupsByMember): Permissions {
  const single = grants.flatMap((grant) => grant.rights.map((right) => ({ ...grant, right })));
  return new Permissions(single, [], groups);
}

/** Returns the warnings of each grant. A check for which the node does not answer is left out. */
export async function grantWarnings(
  api: ManagementClient,
  grants: readonly GrantJson[],
  { permissions, accounts }: Context,
  signal: AbortSignal,
): Promise<readonly (readonly string[])[]> {
  const names = (await ifAvailable(readRepositoryNames(api, signal))) ?? [];
  const hasPush = grants.some(({ rights }) => rights.includes("push"));
  const caches = hasPush ? await ifAvailable(api.request(UPSTREAMS_API.status, { attemptsMax: 1 }, signal)) : undefined;
  const expired = accounts.filter(({ expires }) => expires !== undefined && Date.parse(expires) <= Date.now());
  const globs = new Set(grants.map(({ match }) => match));
  const unmatched = globs.values().filter((glob) => !names.some(compileGlob(glob).matches));
  const corrections = new Map(unmatched.take(SUGGESTIONS_MAX).map((glob) => [glob, correctionOf(glob, names, api)]));

  return grants.map(({ who, rights, match }) => {
    const warnings: string[] = [];
    const correction = corrections.get(match);
    if (correction !== undefined) warnings.push(noMatchWarning(match, correction));
    if (expired.some(({ name }) => name === who)) {
      warnings.push(`the token of ${who} has expired; meridian robot renew ${who} replaces it`);
    }
    if (!rights.includes("push")) return warnings;
    const cache = caches?.upstreams.find(({ prefix }) => match.startsWith(`${prefix}/`));
    if (cache !== undefined) warnings.push(`nobody can push to ${match}, which caches the upstream ${cache.prefix}`);
    if (permissions.findCovering(who, "pull", match) === undefined) {
      warnings.push(`${who} may not pull there, and most clients need that for a push`);
    }
    return warnings;
  });
}

export async function ifAvailable<Value>(read: Promise<Value>): Promise<Value | undefined> {
  return await ignoreErrors([EXIT.failed, EXIT.notFound, EXIT.denied, EXIT.unreachable], read);
}

/** A name that is spelled differently may be another team's, so it is not offered as the one to grant. */
function noMatchWarning(glob: string, correction: string): string {
  const components = new Set(glob.split("/"));
  const isRespelled = correction.split("/").some((part) => !part.includes("*") && !components.has(part));
  return isRespelled
    ? `"${glob}" matches no repository yet; check its spelling, since "${correction}" exists`
    : `"${glob}" matches no repository; did you mean "${correction}"?`;
}

/** A glob that resembles no name needs no correction: it is for repositories that the first push will create. */
function correctionOf(glob: string, names: readonly string[], { host }: ManagementClient): string | undefined {
  const ownHost = `${host.replace(/:\d+$/, "")}/`;
  return glob.startsWith(ownHost) ? glob.slice(ownHost.length) : suggestRepositoryGlob(glob, names);
}

async function readRepositoryNames(api: ManagementClient, signal: AbortSignal): Promise<readonly string[]> {
  const n = String(PAGE_ENTRIES_MAX);
  const pages = await readAllPages(
    async (last) => await api.request(REPOSITORIES_API.list, { query: { n, last } }, signal),
  );
  return pages.flatMap(({ repositories }) => repositories.map(({ name }) => name));
}
