import type { Digest } from "../../../shared/oci/digest.ts";
import type { Residency } from "../../cluster/transfer/residency.ts";
import type { AppendRequest, Uploads } from "../../storage/uploads/uploads.ts";
import { QuotaExceededError, type Quotas } from "../policy/quotas.ts";

export type UploadSessions = Pick<Uploads, "start" | "append" | "finish" | "status" | "cancel">;

type Sent = AppendRequest & { readonly digest?: Digest };

/**
 * Refuses bytes for repositories that `names` does not allow, and those that cannot fit a quota, also in sessions
 * from before the rule. The scanner passes no `quotas`: a full one must not keep an image unscanned.
 */
export function allowedUploads(
  uploads: UploadSessions,
  names: Pick<Residency, "expectAllowed"> & { readonly awaitPolicy?: () => Promise<void> },
  quotas?: Quotas,
): UploadSessions {
  /** Begins in the request's turn at its session, so the offset cannot change under it. */
  async function* withinQuota({ repo, id, digest, body, declaredBytes = 0 }: Sent): AsyncGenerator<Uint8Array> {
    const expectFit = await quotas?.uploadCheck(repo, digest);
    let { offset: size } = await uploads.status(repo, id);
    expectFit?.(size + declaredBytes);
    for await (const bytes of body) {
      size += bytes.length;
      expectFit?.(size);
      yield bytes;
    }
  }
  const receive = async <Result>(request: Sent, take: (body: Sent["body"]) => Promise<Result>): Promise<Result> => {
    names.expectAllowed(request.repo);
    try {
      return await take(quotas?.appliesTo(request.repo) === true ? withinQuota(request) : request.body);
    } catch (cause) {
      // Clients do not cancel, and the earlier chunks would stay until the session expires.
      if (cause instanceof QuotaExceededError) await uploads.cancel(request.repo, request.id);
      throw cause;
    }
  };
  return {
    start: async (repo, ...rest) => {
      await names.awaitPolicy?.();
      names.expectAllowed(repo);
      return await uploads.start(repo, ...rest);
    },
    append: async (request) => await receive(request, async (body) => await uploads.append({ ...request, body })),
    finish: async (request) => await receive(request, async (body) => await uploads.finish({ ...request, body })),
    status: async (repo, id) => await uploads.status(repo, id),
    cancel: async (repo, id) => await uploads.cancel(repo, id),
  };
}
