type FetchOptions = {
  /** `GET` by default. */
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | null;
  readonly redirect: "follow" | "manual";
  readonly signal: AbortSignal;
};

/** Sends an HTTP request outside the cluster and buffers the response. @throws when no complete response arrives. */
export type HttpFetch = (
  url: string,
  options: FetchOptions,
) => Promise<{
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array<ArrayBuffer>;
}>;
