import type { Digest } from "../../../shared/oci/digest.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { LinkedBlob, OnStoring, Uploads } from "../../storage/uploads/uploads.ts";
import { QuotaExceededError } from "../policy/quotas.ts";

export type PushBlobRequest = {
  readonly repo: RepositoryName;
  readonly digest: Digest;
  /** A chunk's buffer may be reused once the next chunk is requested. */
  readonly body: AsyncIterable<Uint8Array>;
  readonly declaredBytes?: number | undefined;
  readonly actor: string;
  readonly client?: string;
  readonly onStoring?: OnStoring;
};

type Deps = { readonly uploads: Pick<Uploads, "start" | "finish" | "cancel"> };

/**
 * Handles a monolithic (single-request) blob upload, through an internal upload session.
 * Durable when it resolves. @throws {RegistryError} as `Uploads.finish` does.
 */
export async function pushBlob(
  { uploads }: Deps,
  { repo, actor, client, ...blob }: PushBlobRequest,
  signal: AbortSignal,
): Promise<LinkedBlob> {
  const { id } = await uploads.start(repo, actor, client);
  try {
    return await uploads.finish({ repo, id, ...blob, range: undefined, actor, signal });
  } catch (cause) {
    // After a quota's refusal, `allowed-uploads.ts` has already ended the session.
    if (!(cause instanceof QuotaExceededError)) await uploads.cancel(repo, id);
    throw cause;
  }
}
