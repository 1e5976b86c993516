import { type Parameters, withQuery } from "../api/http.ts";

/** Reactive state for the URL fragment: `#PATH?text=SEARCH&sort=ORDER&last=CURSOR`. */
class Address {
  hash = $state(location.hash);
  readonly path = $derived(this.hash.slice(1).split("?")[0] ?? "");
  readonly #query = $derived(new URLSearchParams(this.hash.slice(this.path.length + 1)));
  readonly list = $derived({ text: this.#query.get("text") ?? "", last: this.#query.get("last") ?? "" });

  /** The page to return to after a login. */
  previous = "#/repositories";

  /** Returns an empty string if the parameter is absent. */
  parameter(name: string): string {
    return this.#query.get(name) ?? "";
  }

  follow(): void {
    this.previous = this.hash === "" ? "#/" : this.hash;
    this.hash = location.hash;
  }

  linkWith(parameters: Parameters): string {
    return withQuery(`#${this.path}`, { ...Object.fromEntries(this.#query), ...parameters });
  }

  search(text: string): void {
    this.refine({ text });
  }

  /** Changes the filter or order, and goes to the first page. Keeps the focus, and adds no history entry. */
  refine(parameters: Parameters): void {
    this.hash = this.linkWith({ ...parameters, last: "" });
    history.replaceState(undefined, "", this.hash);
  }
}

export const address = new Address();
