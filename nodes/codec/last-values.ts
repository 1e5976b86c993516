/** Messages with the values of tags and manifests before a delete. `ports/last-values.ts` documents the fields. */
import type { LastValuesAnswer, LastValuesAnswer__Output } from "../../proto/gen/meridian/v1/LastValuesAnswer.ts";
import type { LastValuesRequest, LastValuesRequest__Output } from "../../proto/gen/meridian/v1/LastValuesRequest.ts";
import { hlcOf } from "../../shared/crdt/hlc.ts";
import { DIGESTS_PER_CALL_MAX } from "../../shared/limits.ts";
import { isRepositoryName, isTag, type Tag } from "../../shared/oci/reference.ts";
import type { LastValues, LastValuesQuery } from "../ports/last-values.ts";
import { decodeDigest, MalformedMessageError } from "./fields.ts";

export function lastValuesQueryToMessage({ repo, digests, tags }: LastValuesQuery): LastValuesRequest {
  return { repository: repo, digests: [...digests], tags: [...tags] };
}

export function lastValuesQueryFromMessage({
  repository: repo,
  digests,
  tags,
}: LastValuesRequest__Output): LastValuesQuery {
  if (!isRepositoryName(repo)) throw new MalformedMessageError("a request names no repository");
  if (digests.length + tags.length > DIGESTS_PER_CALL_MAX) {
    throw new MalformedMessageError("a request has too many names");
  }
  return { repo, digests: digests.map(decodeDigest), tags: tags.map(decodeTag) };
}

export function lastValuesToMessage({ links, targets }: LastValues): LastValuesAnswer {
  return {
    links: links.map((link) => ({ ...link, absent: [...link.absent], pushed: String(link.pushed) })),
    targets: targets.map((target) => ({
      ...target,
      written: String(target.written),
      pushed: String(target.pushed),
      removed: String(target.removed),
    })),
  };
}

export function lastValuesFromMessage({ links, targets }: LastValuesAnswer__Output): LastValues {
  return {
    links: links.map(({ digest, mediaType, absent, pushed }) => ({
      digest: decodeDigest(digest),
      mediaType,
      absent: absent.map(decodeDigest),
      pushed: hlcOf(BigInt(pushed)),
    })),
    targets: targets.map(({ tag, digest, pushed, written, removed }) => ({
      tag: decodeTag(tag),
      digest: decodeDigest(digest),
      pushed: hlcOf(BigInt(pushed)),
      written: hlcOf(BigInt(written)),
      removed: hlcOf(BigInt(removed)),
    })),
  };
}

export function decodeTag(text: string): Tag {
  if (isTag(text)) return text;
  throw new MalformedMessageError("a tag is malformed");
}
