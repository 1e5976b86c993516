/** Record of a run's messages and events, from which it can be drawn. It is kept only when a picture was asked for. */
import type { NodeId } from "../../shared/cluster/identity.ts";
import type { Plane } from "./sim-link.ts";

export type Message = {
  readonly source: NodeId;
  readonly target: NodeId;
  readonly plane: Plane;
  readonly sentMs: number;
  readonly arrivedMs: number;
};

export type Noted = { readonly atMs: number; readonly subject: string; readonly event: string };

export class EventLog {
  readonly #messages: Message[] = [];
  readonly #noted: Noted[] = [];

  get messages(): readonly Message[] {
    return this.#messages;
  }

  get noted(): readonly Noted[] {
    return this.#noted;
  }

  readonly carried = (message: Message): void => {
    this.#messages.push(message);
  };

  readonly note = (noted: Noted): void => {
    this.#noted.push(noted);
  };
}
