import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Residency } from "../../cluster/transfer/residency.ts";
import type { Push } from "../../cluster/uploads/pushes.ts";
import type { UnnamedBlobs } from "../../cluster/uploads/unnamed-blobs.ts";
import type { AppendRequest, FinishRequest, Uploads } from "../../storage/uploads/uploads.ts";
import { OutOfSpaceError } from "../../storage/writer/disk-full.ts";
import { QuotaExceededError, type Quotas } from "../policy/quotas.ts";

export type UploadSessions = Pick<Uploads, "start" | "append" | "finish" | "status" | "cancel">;

type Deps = {
  readonly names: Pick<Residency, "expectAllowed">;
  readonly unnamed: Pick<UnnamedBlobs, "pushes" | "add">;
  /** Absent for the scanner's uploads: a full quota must not keep an image unscanned. */
  readonly quotas?: Pick<Quotas, "meter">;
};

/**
 * Wraps upload sessions to enforce `names` (which repositories accept uploads) and quotas, even on sessions older than
 * the rule. Assigns each request and blob to a client's push, for tracking blobs that no manifest references yet.
 */
export function allowedUploads(uploads: UploadSessions, { names, unnamed, quotas }: Deps): UploadSessions {
  const runInPush = async <Result>(
    { repo, id }: { readonly repo: RepositoryName; readonly id?: string },
    request: (push: Push) => Promise<Result>,
  ): Promise<Result> => {
    names.expectAllowed(repo);
    const push = unnamed.pushes.join(repo, id);
    try {
      return await unnamed.pushes.runRequest(push, async () => await request(push), isOutOfSpaceOrQuota);
    } catch (cause) {
      // Cancel the session for the client, or its earlier chunks would stay until the session expires.
      if (cause instanceof QuotaExceededError && id !== undefined) await uploads.cancel(repo, id);
      throw cause;
    }
  };
  const append = async (request: AppendRequest): ReturnType<Uploads["append"]> => {
    using meter = quotas?.meter(request);
    return await uploads.append({ ...request, meter });
  };
  const finish = async (request: FinishRequest, push: Push): ReturnType<Uploads["finish"]> => {
    using meter = quotas?.meter(request);
    return await uploads.finish({ ...request, meter, onStored: (blob) => unnamed.add(push, blob) });
  };
  return {
    start: async (repo, ...rest) => await runInPush({ repo }, async () => await uploads.start(repo, ...rest)),
    append: async (request) => await runInPush(request, async () => await append(request)),
    finish: async (request) => await runInPush(request, async (push) => await finish(request, push)),
    status: async (repo, id) => await uploads.status(repo, id),
    cancel: async (repo, id) => await uploads.cancel(repo, id),
  };
}

function isOutOfSpaceOrQuota(cause: unknown): boolean {
  return cause instanceof QuotaExceededError || cause instanceof OutOfSpaceError;
}
