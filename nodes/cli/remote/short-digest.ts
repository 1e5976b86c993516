/** Completes the short digests that `history` prints. */
import { type Digest, hexOf, isDigest } from "../../../shared/oci/digest.ts";
import { isTag, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import type { HttpSender } from "../../platform/registry-client/client.ts";
import { byTag, RegistryClient } from "../../platform/registry-client/registry-client.ts";
import { forEachAbortable } from "../concurrently.ts";
import { CliError, EXIT, ignoreErrors } from "../terminal/cli-error.ts";
import { ManagementClient } from "./management-client.ts";

type Scope = {
  readonly base: URL;
  readonly http: HttpSender;
  readonly repo: RepositoryName;
  readonly tag: Tag | undefined;
};

/**
 * Searches the history of `tag`, or of every tag. Falls back to the tags' current digests if there is no history.
 * Both need the `pull` permission, so an account without it has to give a whole digest.
 * @throws {CliError} unless exactly one digest starts with `prefix`.
 */
export async function expandDigest(
  prefix: string,
  { base, http, repo, tag }: Scope,
  signal: AbortSignal,
): Promise<Digest> {
  const [registry, management] = [new RegistryClient(base, http), new ManagementClient(base, http)];
  const tags =
    tag === undefined ? (await Array.fromAsync(registry.tags(repo, signal, "inspect"))).filter(isTag) : [tag];
  const known = new Set<string>();
  await forEachAbortable(tags, signal, async (each, taskSignal) => {
    const history = await ignoreErrors(
      [EXIT.notFound, EXIT.denied, EXIT.failed],
      management.history(repo, each, taskSignal),
    );
    if (history === undefined) known.add((await registry.resolve(repo, byTag(each), taskSignal)).digest);
    for (const { from = "", to = "" } of history?.moves ?? []) known.add(from).add(to);
  });

  const matches = [...known]
    .filter(isDigest)
    .filter((digest) => digest.startsWith(prefix) || hexOf(digest).startsWith(prefix));
  const [match] = matches;
  if (match !== undefined && matches.length === 1) return match;
  throw new CliError({
    exitCode: match === undefined ? EXIT.notFound : EXIT.usage,
    what: match === undefined ? `no tag has named a digest that starts with ${prefix}` : `${prefix} is ambiguous`,
    where: `${base.host}/${repo}`,
    hint:
      match === undefined
        ? `write the whole digest; for a removed tag, write NAME:TAG@${prefix}`
        : `write one of ${matches.join(", ")}`,
  });
}
