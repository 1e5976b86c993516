import type { HistoryJson } from "../../../../shared/api/repositories.ts";
import { formatTable } from "../../terminal/table.ts";
import { tokenSubjectColumn } from "../../terminal/token-subject-column.ts";

/** `sha256:` and 12 digits: enough to tell digests apart; `--format json` shows all of them. */
export const DIGEST_LENGTH = 19;
const COLUMNS = ["WHEN", "REGION", "NODE", "BY", "FROM", "TO", "OUTCOME"];

export function historyText({ moves }: HistoryJson): string {
  const rows = moves.map(({ at, region, node, actor, from, to, outcome, followsGap, tokenSubject = "" }) => [
    at,
    region,
    node,
    actor,
    followsGap === true ? "unknown" : (from?.slice(0, DIGEST_LENGTH) ?? ""),
    to?.slice(0, DIGEST_LENGTH) ?? "removed",
    outcome,
    tokenSubject,
  ]);
  return formatTable([...COLUMNS, ...tokenSubjectColumn(moves)], rows);
}
