type GetOptions = {
  readonly headers?: Readonly<Record<string, string>>;
  readonly redirect: "follow" | "manual";
  readonly signal: AbortSignal;
};

/** Reads a small document from a server outside the cluster. @throws when no complete response arrives. */
export type HttpGet = (
  url: string,
  options: GetOptions,
) => Promise<{ readonly status: number; readonly body: Uint8Array<ArrayBuffer> }>;
