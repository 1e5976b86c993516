import type { BlobsHandlers } from "../../../proto/gen/meridian/v1/Blobs.ts";
import type { Chunk } from "../../../proto/gen/meridian/v1/Chunk.ts";
import { encodeVersionVector } from "../../../shared/crdt/version-vector.ts";
import { RPC_BLOB_CHUNK_BYTES } from "../../../shared/limits.ts";
import type { RunningReads } from "../../cluster/transfer/outbound/running-reads.ts";
import { batchRequestFromMessage } from "../codec/batch.ts";
import {
  bandwidthRequestFromMessage,
  blobFoundToMessage,
  fetcherFromMessage,
  haveRequestFromMessage,
  readRequestFromMessage,
} from "../codec/blobs.ts";
import { integer, parsedDigest } from "../codec/fields.ts";
import { collectRequestFromMessage, settleRequestFromMessage } from "../codec/gc.ts";
import { holdRequestFromMessage } from "../codec/hold.ts";
import { offersFromMessage } from "../codec/offers.ts";
import { purgeAnswerToMessage, purgeStepFromMessage } from "../codec/purge.ts";
import { storeCheckRequestFromMessage } from "../codec/store-check.ts";
import { upstreamAnswerToMessage, upstreamQuestionFromMessage } from "../codec/upstream-questions.ts";
import type { Answers } from "./answers.ts";
import { chunkSink } from "./chunk-sink.ts";

export function blobService(answers: Answers, reads: RunningReads): BlobsHandlers {
  return {
    Have: answers.unary(async (calls, request, signal) => {
      const { repo, digests, pinMs } = haveRequestFromMessage(request);
      const found = await calls.have(repo, digests, signal, pinMs);
      return { found: found.map((blob) => blobFoundToMessage(blob)) };
    }),
    Keep: answers.unary(async (calls, request, signal) => {
      const { digests, pinMs } = haveRequestFromMessage(request);
      const found = await calls.keep(digests, signal, pinMs);
      return { found: found.map((blob) => blobFoundToMessage(blob)) };
    }),
    Hold: answers.unary(async (calls, request, signal) => ({
      isHeld: await calls.hold(holdRequestFromMessage(request), signal),
    })),
    CheckStore: answers.unary(async (calls, request, signal) => {
      const page = await calls.checkStore(storeCheckRequestFromMessage(request), signal);
      return { ...page, next: page.next ?? "" };
    }),
    Read: answers.stream((calls, request, signal) => {
      const { digest, offset, options } = readRequestFromMessage(request);
      signal.addEventListener("abort", reads.begin(digest, options.isPiece === true), { once: true });
      return chunksOf(calls.readBlob(digest, offset, signal, options));
    }, chunkSink),
    ReadBatch: answers.stream(
      (calls, request, signal) => chunksOf(calls.readBatch(batchRequestFromMessage(request), signal)),
      chunkSink,
    ),
    Settle: answers.unary(async (calls, request, signal) => ({
      held: encodeVersionVector(await calls.settle(settleRequestFromMessage(request), signal)),
    })),
    Collect: answers.unary(async (calls, request, signal) => ({
      reportJson: JSON.stringify(await calls.collect(collectRequestFromMessage(request), signal)),
    })),
    Purge: answers.unary(async (calls, request, signal) =>
      purgeAnswerToMessage(await calls.purge(purgeStepFromMessage(request), signal)),
    ),
    OfferUploads: answers.unary(async (calls, request, signal) => {
      await calls.offer(offersFromMessage(request), signal);
      return {};
    }),
    ReadUpload: answers.stream(
      (calls, { upload }, signal) => chunksOf(calls.readUpload(integer(upload), signal)),
      chunkSink,
    ),
    ChooseFetcher: answers.unary(async (calls, request, signal) => ({
      node: await calls.chooseFetcher(parsedDigest(request.digest), fetcherFromMessage(request), signal),
    })),
    AskUpstream: answers.unary(async (calls, request, signal) =>
      upstreamAnswerToMessage(await calls.askUpstream(upstreamQuestionFromMessage(request), signal)),
    ),
    ReserveBandwidth: answers.unary(async (calls, request, signal) => ({
      waitMs: await calls.reserveBandwidth(bandwidthRequestFromMessage(request), signal),
    })),
  };
}

/**
 * Splits content into messages without copying it: each message has been sent, or serialised, before the next is asked
 * for.
 */
async function* chunksOf(content: AsyncIterable<Uint8Array>): AsyncGenerator<Chunk, void> {
  for await (const bytes of content) {
    for (let at = 0; at < bytes.length; at += RPC_BLOB_CHUNK_BYTES) {
      yield { data: bytes.subarray(at, at + RPC_BLOB_CHUNK_BYTES) };
    }
  }
}
