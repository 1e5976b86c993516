import { isRepositoryName, type RepositoryName } from "../../../../shared/oci/reference.ts";
import { RegistryClient } from "../../../platform/registry-client/registry-client.ts";
import { AllTagsCopy, type AllTagsOptions, invalidName, OVERWRITE_HELP } from "../../copy/copy-all-tags.ts";
import { type CliCommand, type HttpOptions, httpCommand } from "../../options.ts";
import { copyByNameHint, readCatalog } from "../../remote/catalog.ts";
import { httpClientFor, resolveServer } from "../../remote/connect.ts";
import { CliError, EXIT, hasExitCode, ignoreErrors } from "../../terminal/cli-error.ts";
import { note } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";

type ImportOptions = HttpOptions & AllTagsOptions;
/** A registry, or the repositories in it under a prefix. */
type Namespace = { readonly client: RegistryClient; readonly prefix: string };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "import <source> <target>")
    .description(
      "Copy every tag of every repository in a registry's catalogue, with signatures and other referrers. Digests stay the same, and what is there is skipped. A tag is replaced only if an import set it last. SOURCE and TARGET are HOST or HOST/PREFIX.",
    )
    .option("--overwrite", OVERWRITE_HELP)
    .examples([
      ["meridian import old.example.com 127.0.0.1:5001", "everything; run it again for what is new"],
      ["meridian import old.example.com/team 127.0.0.1:5001/shop", "team/api becomes shop/api"],
    ])
    .action(async (source: string, target: string, options: ImportOptions) => {
      await importAll(
        await findNamespace(source, options, session),
        await findNamespace(target, options, session),
        options,
        session,
      );
    });
}

async function importAll(
  source: Namespace,
  target: Namespace,
  options: ImportOptions,
  session: Session,
): Promise<void> {
  const names = await listRepositories(source, session);
  const bulkCopy = new AllTagsCopy({ ...options, referrers: true }, session);
  const sources = new Map<RepositoryName, RepositoryName>();
  for (const [at, name] of names.entries()) {
    await bulkCopy.attemptRepository(`${source.client.host}/${name}`, async () => {
      const repo = checkedName(name);
      const parts = [target.prefix, ...name.slice(source.prefix.length).split("/")].filter((part) => part !== "");
      const renamed = parts.length === 0 ? repo : checkedName(parts.join("/"));
      note(session, options.quiet, `repository ${at + 1}/${names.length}  ${repo}`);
      const other = sources.getOrInsert(renamed, repo);
      if (other !== repo) {
        const what = `${other} and ${repo} would both become ${renamed}`;
        throw new CliError({ exitCode: EXIT.conflict, what, hint: "give the target a prefix" });
      }
      const tags = await listTags(source.client, repo, session.signal);
      await bulkCopy.copy({ ...source, repo }, { ...target, repo: renamed }, tags);
    });
  }
  await bulkCopy.report();
}

async function listTags(client: RegistryClient, repo: RepositoryName, signal: AbortSignal): Promise<readonly string[]> {
  try {
    return await Array.fromAsync(client.tags(repo, signal));
  } catch (cause) {
    // The CNCF registry lists repositories that never had a tag, and then returns 404 for their tags.
    const isMissing = hasExitCode(cause, EXIT.notFound);
    if (isMissing && (await client.isUnknownRepository(repo, signal))) return [];
    throw cause;
  }
}

async function listRepositories({ client, prefix }: Namespace, session: Session): Promise<readonly string[]> {
  const catalog = await ignoreErrors([EXIT.notFound], readCatalog(client, session.signal, prefix));
  const names = catalog?.filter((name) => prefix === "" || `${name}/`.startsWith(`${prefix}/`)) ?? [];
  if (names.length > 0) return names;
  throw new CliError({
    exitCode: EXIT.notFound,
    what: catalog === undefined ? "the registry has no catalogue" : "the catalogue shows you no repository there",
    where: `${client.host}/${prefix}`,
    hint: `log in, or ${copyByNameHint(client)}`,
  });
}

async function findNamespace(text: string, options: ImportOptions, session: Session): Promise<Namespace> {
  const [, address = text, prefix = ""] = /^((?:[a-z]+:\/\/)?[^/]+)\/?(.*?)\/?$/i.exec(text) ?? [];
  const client = new RegistryClient(await resolveServer(address, options, session), httpClientFor(options, session));
  return { client, prefix: prefix === "" ? "" : checkedName(prefix) };
}

function checkedName(name: string): RepositoryName {
  if (isRepositoryName(name)) return name;
  throw invalidName(name);
}
