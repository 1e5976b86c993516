import type { PurgeAnswer as AnswerMessage, PurgeAnswer__Output } from "../../proto/gen/meridian/v1/PurgeAnswer.ts";
import type { PurgeRequest, PurgeRequest__Output } from "../../proto/gen/meridian/v1/PurgeRequest.ts";
import { DIGEST_STEPS, type PurgeAnswer, type PurgeStep } from "../../shared/cluster/purge-step.ts";
import { isRepositoryName } from "../../shared/oci/reference.ts";
import { integer, MalformedMessageError, parsedDigest, present } from "./fields.ts";

export function purgeStepToMessage(step: PurgeStep): PurgeRequest {
  if (step.kind === "remove-uploads") return { step: step.kind };
  if (step.kind !== "list") return { step: step.kind, digests: [...step.digests] };
  const { kind, target } = step;
  return target === "trash" ? { step: kind } : { step: kind, repository: target.repo, digests: [target.digest] };
}

export function purgeStepFromMessage({ step, repository: repo, digests: texts }: PurgeRequest__Output): PurgeStep {
  const digests = texts.map((text) => parsedDigest(text));
  if (step === "remove-uploads") return { kind: step };
  if (step !== "list") {
    const kind = DIGEST_STEPS.find((known) => known === step);
    return { kind: present(kind, "a request names no known step"), digests };
  }
  if (repo === undefined) return { kind: step, target: "trash" };
  if (!isRepositoryName(repo)) throw new MalformedMessageError("a request names no repository");
  return { kind: step, target: { repo, digest: present(digests[0], "a request names no digest") } };
}

export function purgeAnswerToMessage({ items, hasMore = false, problem }: PurgeAnswer): AnswerMessage {
  return {
    items: items.map((item) => ({ ...item, keptBy: [...item.keptBy] })),
    hasMore,
    ...(problem === undefined ? {} : { problem }),
  };
}

export function purgeAnswerFromMessage({ items, hasMore, problem }: PurgeAnswer__Output): PurgeAnswer {
  return {
    items: items.map(({ digest, bytes, keptBy }) => ({ digest: parsedDigest(digest), bytes: integer(bytes), keptBy })),
    hasMore,
    problem,
  };
}
