import type { OutputOptions } from "../options.ts";

export type UpOptions = OutputOptions & {
  readonly regions: string;
  readonly latency: "wan" | "none";
  readonly keep?: string;
  readonly portBase: string;
  readonly secure?: true;
  readonly front?: true;
  readonly scan?: true;
  readonly samples?: true;
  readonly detach?: true;
  readonly background?: true;
};
