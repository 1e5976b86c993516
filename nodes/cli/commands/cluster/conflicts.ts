import { type ConflictsJson, REPOSITORIES_API } from "../../../../shared/api/repositories.ts";
import { parseRepositoryName } from "../../../../shared/oci/reference.ts";
import { hasDeleteSide, imageNameOf } from "../../../../shared/status/conflict-text.ts";
import { type CliCommand, type ServerOptions, serverCommand } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { readAllPages } from "../../remote/management-client.ts";
import { note, printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable } from "../../terminal/table.ts";
import { DIGEST_LENGTH } from "../tags/history-text.ts";

type Conflict = ConflictsJson["conflicts"][number];
type OverriddenDelete = NonNullable<ConflictsJson["overruledDeletes"]>[number];

const COLUMNS = ["IMAGE", "OUTCOME", "DIGEST", "REGION", "BY", "WHEN"];

export function define(program: CliCommand, session: Session): void {
  serverCommand(program, "conflicts [repository]")
    .description("List the tags that were moved concurrently, and the deletes that lost against a tag or a push.")
    .examples([
      ["meridian conflicts", "after a partition has healed"],
      ["meridian rollback shop/api:v1 --to sha256:5cc7c8a97e51", "resolves one, in favour of this digest"],
      ["meridian rm shop/api:v1", "resolves one in favour of a delete, whether that has won or lost"],
      ["meridian tag shop/api:v1 v1", "accepts that a delete was overruled"],
    ])
    .action(async (repository: string | undefined, options: ServerOptions) => {
      const name = repository === undefined ? undefined : parseRepositoryName(repository);
      const client = await findServer(options, session);
      const pages = await readAllPages((last) =>
        name === undefined
          ? client.request(REPOSITORIES_API.conflicts, { query: { last } }, session.signal)
          : client.request(REPOSITORIES_API.conflictsIn, { params: { name }, query: { last } }, session.signal),
      );
      const conflicts = pages.flatMap((page) => page.conflicts);
      const overruledDeletes = pages.flatMap((page) => page.overruledDeletes ?? []);

      const rows = [...conflicts.flatMap(rowsOf), ...overruledDeletes.map(rowOfDelete)];
      if (rows.length === 0) note(session, options.quiet, "no conflicts");
      const text = rows.length === 0 ? "" : formatTable(COLUMNS, rows);
      const value = overruledDeletes.length === 0 ? { conflicts } : { conflicts, overruledDeletes };
      await printResult(session, options.format, { value, text });
      if (conflicts.some(hasDeleteSide)) {
        note(
          session,
          options.quiet,
          "to keep a push: meridian rollback IMAGE --to DIGEST; to keep a delete: meridian rm IMAGE",
        );
      }
      if (overruledDeletes.length > 0) {
        note(
          session,
          options.quiet,
          "to clear an overruled delete, push the tag or image that it names again, or delete that",
        );
      }
    });
}

function rowsOf({ name, tag, winner, losers }: Conflict): readonly (readonly string[])[] {
  return [winner, ...losers].map(({ digest, region, actor, at }, rank) => [
    `${name}:${tag}`,
    rank === 0 ? "won" : "lost",
    digest?.slice(0, DIGEST_LENGTH) ?? "removed",
    region,
    actor,
    at,
  ]);
}

function rowOfDelete({ name, tag, deleted: { reference, region, actor, at } }: OverriddenDelete): readonly string[] {
  return [imageNameOf({ name, tag }), "delete-overruled", reference.slice(0, DIGEST_LENGTH), region, actor, at];
}
