import { ifUnchanged } from "../../../shared/api/endpoint.ts";
import { TAGS_API } from "../../../shared/api/tags.ts";
import { unconfirmedWarnings } from "../../../shared/status/unconfirmed-text.ts";
import { call } from "../api/http.ts";
import { deleteTag } from "../repositories/deletion.svelte.ts";
import { Action, overlays } from "../state/action.svelte.ts";
import { sentenceOf, shorten } from "../ui/format.ts";

/** `current` is the tag's image as the page showed it. `isUndone`: the tag's last change went back from `digest`. */
type Move = { name: string; tag: string; digest: string; current: string | undefined; isUndone?: boolean };

/** Returns a tag to an earlier state, after a confirmation. The history and the conflict of a tag both offer that. */
export class Rollback {
  readonly action = new Action();
  warnings = $state.raw<readonly string[]>([]);
  readonly #isImmutable: () => boolean;

  constructor(isImmutable: () => boolean) {
    this.#isImmutable = isImmutable;
  }

  /** Asks the node first, so that the user confirms only what it would do, and forces only what the question named. */
  async run({ name, tag, digest, current, isUndone }: Move, verb: string): Promise<void> {
    const input = { params: { name, tag }, json: { to: digest } };
    await this.action.run(async () => {
      this.warnings = [];
      const { from, obstacle } = await call(TAGS_API.planRollback, input, ifUnchanged(current));
      const cautions = [
        ...(isUndone === true ? ["The last change went back from this image, so this undoes a rollback."] : []),
        ...(obstacle === undefined ? [] : [`This image cannot be pulled: ${sentenceOf(obstacle)}`]),
      ];
      const question = {
        title: `${verb} ${name}:${tag}?`,
        text: `${describeMove(from, digest)} ${this.#isImmutable() ? "The tag is immutable, so this choice is final." : "The history records this as a new entry."}`,
        warning: cautions.length === 0 ? undefined : cautions.join(" "),
        button: cautions.length === 0 ? verb : `${verb} anyway`,
      };
      if (!(await overlays.confirm(question))) return "";

      const query = { force: obstacle === undefined ? undefined : "true" } as const;
      const { warning, unconfirmed } = await call(TAGS_API.rollback, { ...input, query }, ifUnchanged(from));
      this.warnings = [...(warning === undefined ? [] : [warning]), ...unconfirmedWarnings(unconfirmed)];
      return `${tag} points to ${shorten(digest)}`;
    });
  }

  /** Ends a conflict that a delete has won. */
  async keepDelete(name: string, tag: string): Promise<void> {
    const question = {
      title: `Keep ${name}:${tag} deleted?`,
      text: "This ends the conflict. The image that lost stays without this tag, unless retention removes it.",
      button: "Keep the delete",
    };
    await this.action.run(async () => {
      this.warnings = unconfirmedWarnings(await deleteTag(name, tag, undefined));
      return `${tag} stays deleted`;
    }, question);
  }
}

function describeMove(from: string | undefined, to: string): string {
  if (from === undefined) return `The deleted tag will point to ${shorten(to)}.`;
  return from === to
    ? `The tag will keep ${shorten(to)}.`
    : `The tag will move from ${shorten(from)} to ${shorten(to)}.`;
}
