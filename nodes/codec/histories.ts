/** Messages that copy tag histories. A *move* is one write to a tag; `skipped` are ops the caller never applied. */
import type { HistoriesAnswer, HistoriesAnswer__Output } from "../../proto/gen/meridian/v1/HistoriesAnswer.ts";
import type { HistoriesRequest, HistoriesRequest__Output } from "../../proto/gen/meridian/v1/HistoriesRequest.ts";
import type {
  HistoryCoverageAnswer,
  HistoryCoverageAnswer__Output,
} from "../../proto/gen/meridian/v1/HistoryCoverageAnswer.ts";
import { decodeHistoryGaps, encodeHistoryGaps } from "../../shared/crdt/history-gaps.ts";
import { decodeVersionVector, encodeVersionVector } from "../../shared/crdt/version-vector.ts";
import { isRepositoryName } from "../../shared/oci/reference.ts";
import type { HistoriesPage, HistoriesQuery, HistoryCoverage } from "../ports/histories.ts";
import { bytes, decodeDigest, integer, MalformedMessageError } from "./fields.ts";
import { decodeTag } from "./last-values.ts";

export function historyCoverageToMessage({ applied, gaps }: HistoryCoverage): HistoryCoverageAnswer {
  return { applied: encodeVersionVector(applied), gaps: encodeHistoryGaps(gaps) };
}

export function historyCoverageFromMessage({ applied, gaps }: HistoryCoverageAnswer__Output): HistoryCoverage {
  return { applied: decodeVersionVector(applied), gaps: decodeHistoryGaps(gaps) };
}

export function historiesQueryToMessage({ skipped, from }: HistoriesQuery): HistoriesRequest {
  return { skipped: encodeVersionVector(skipped), from };
}

export function historiesQueryFromMessage({ skipped, from }: HistoriesRequest__Output): HistoriesQuery {
  return { skipped: decodeVersionVector(skipped), from: bytes(from) };
}

export function historiesToMessage({ tags, lastLinks, formerTags, firstPushes, next }: HistoriesPage): HistoriesAnswer {
  return {
    tags: tags.map((one) => ({ ...one, moves: [...one.moves] })),
    lastLinks: [...lastLinks],
    formerTags: [...formerTags],
    firstPushes: [...firstPushes],
    next,
  };
}

export function historiesFromMessage(answer: HistoriesAnswer__Output): HistoriesPage {
  return {
    tags: answer.tags.map((one) => ({ ...decodeRepo(one), tag: decodeTag(one.tag), moves: one.moves.map(bytes) })),
    lastLinks: answer.lastLinks.map((one) => ({ ...decodeManifestName(one), link: bytes(one.link) })),
    formerTags: answer.formerTags.map((one) => ({ ...decodeManifestName(one), tag: decodeTag(one.tag) })),
    firstPushes: answer.firstPushes.map((one) => ({ ...decodeManifestName(one), atMs: integer(one.atMs) })),
    next: bytes(answer.next),
  };
}

function decodeRepo({ repo }: { readonly repo: string }) {
  if (!isRepositoryName(repo)) throw new MalformedMessageError("a history names no repository");
  return { repo };
}

function decodeManifestName(name: { readonly repo: string; readonly digest: string }) {
  return { ...decodeRepo(name), digest: decodeDigest(name.digest) };
}
