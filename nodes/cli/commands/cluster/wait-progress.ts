import type { WaitOutcomeJson, WaitRequestJson } from "../../../../shared/api/replication.ts";
import { formatSize, safeText } from "../../../../shared/format.ts";
import { describeRate } from "../../../../shared/status/progress-text.ts";
import { note } from "../../terminal/output.ts";
import { type CountLine, createCountLine } from "../../terminal/progress.ts";
import type { Session } from "../../terminal/session.ts";

const REDRAW_MS = 2_000;

/** Shows the copies that `wait` waits for: on a terminal as a line that redraws itself, in a log as one line per poll. */
export class WaitProgress implements Disposable {
  /** The length of the next poll, if the line needs a short one. */
  redrawMs: number | undefined;
  readonly #session: Session;
  readonly #isQuiet: boolean | undefined;
  readonly #awaited: WaitRequestJson["regions"];
  readonly #line: CountLine;
  #isFirst = true;

  constructor(session: Session, isQuiet: boolean | undefined, awaited: WaitRequestJson["regions"]) {
    this.#session = session;
    this.#isQuiet = isQuiet;
    this.#awaited = awaited;
    this.#line = createCountLine(session, isQuiet);
  }

  show({ regions }: WaitOutcomeJson): void {
    const copies = regions
      .filter(({ region }) => this.#awaited === "all" || this.#awaited.includes(region))
      .flatMap(({ region, progress, why = "" }) => {
        if (progress === undefined) return [];
        return safeText(`${region}: ${formatSize(progress.bytesLeft)} to copy; ${describeRate(progress) ?? why}`);
      });
    if (this.#session.err.isTerminal) {
      this.#line.show(copies);
      // A copy may begin with the first poll. Otherwise polls are long, because each checks the attachments anew.
      this.redrawMs = copies.length > 0 || this.#isFirst ? REDRAW_MS : undefined;
    } else if (!this.#isFirst) {
      // A short wait adds no line to a log.
      for (const copy of copies) note(this.#session, this.#isQuiet, copy);
    }
    this.#isFirst = false;
  }

  [Symbol.dispose](): void {
    this.#line.end();
  }
}
