export type WebhookCredentials = {
  /** Each signs the message. */
  readonly signingKeys: readonly string[];
  readonly authorization: string | undefined;
};

export type WebhookMessage = WebhookCredentials & {
  readonly url: string;
  readonly id: string;
  readonly contentType: string;
  readonly body: string;
};

export type WebhookAnswer = { readonly status: number; readonly retryAfterMs?: number | undefined };

/** Signs and posts one message. @throws when there is no answer. */
export type SendWebhook = (message: WebhookMessage, signal: AbortSignal) => Promise<WebhookAnswer>;

/** Reads the files of the webhook at `index` of the node's configuration. @throws with the cause and the path. */
export type ReadWebhookFiles = (index: number) => Promise<WebhookCredentials>;
