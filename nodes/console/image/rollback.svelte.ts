import { TAGS_API } from "../../../shared/api/tags.ts";
import { call } from "../api/http.ts";
import { Action } from "../state/action.svelte.ts";
import { shorten } from "../ui/format.ts";

/** Points a tag at one of its images, after a confirmation. The history and the conflict of a tag both offer that. */
export class Rollback {
  readonly action = new Action();
  warning = $state<string>();
  readonly #isImmutable: () => boolean;

  constructor(isImmutable: () => boolean) {
    this.#isImmutable = isImmutable;
  }

  async run({ name, tag, digest }: { name: string; tag: string; digest: string }, button: string): Promise<void> {
    const effect = `Every region will serve ${shorten(digest)} under this tag. The history records this as a new entry.`;
    const text = this.#isImmutable() ? `${effect} The tag is immutable, so this choice is final.` : effect;
    await this.action.run(
      async () => {
        this.warning = undefined;
        this.warning = (await call(TAGS_API.rollback, { params: { name, tag }, json: { to: digest } })).warning;
        return `${tag} points to ${shorten(digest)}`;
      },
      { title: `${button} ${name}:${tag}?`, text, button },
    );
  }
}
