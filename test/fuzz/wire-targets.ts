/** Fuzz targets for messages of peers. gRPC decodes the bytes, and our code converts the message to a value. */

import {
  auditAnswerFromMessage,
  auditLaneRequestFromMessage,
  auditRequestFromMessage,
  laneFrameFromMessage,
} from "../../nodes/codec/anti-entropy.ts";
import { blobFoundFromMessage, haveRequestFromMessage, readRequestFromMessage } from "../../nodes/codec/blobs.ts";
import { nodeInfoFromMessage, reportFromMessage } from "../../nodes/codec/control.ts";
import { imageRequestFromMessage, imageStateFromMessage } from "../../nodes/codec/images.ts";
import { loadProto } from "../../nodes/codec/load-proto.ts";
import {
  compareAnswerFromMessage,
  compareRequestFromMessage,
  gossipFromMessage,
  probeAnswerFromMessage,
  probeForFromMessage,
  probeFromMessage,
} from "../../nodes/codec/members.ts";
import {
  publisherFrameFromMessage,
  pullFrameFromMessage,
  pullRequestFromMessage,
  subscriberFrameFromMessage,
} from "../../nodes/codec/replication.ts";
import { CHUNK_MESSAGE_BYTES_MAX, chunkData } from "../../nodes/rpc/blob-stream/chunk-message.ts";
import { MessageAssembler } from "../../nodes/rpc/blob-stream/message-assembler.ts";
import { isMalformed } from "../../nodes/rpc/call/status.ts";
import type { FuzzTarget } from "../support/fuzz/fuzzer.ts";

const { control, metadata, blobs } = loadProto();
const WORDS = [
  "eu-1",
  "eu",
  "00000000000000e1",
  "team/app",
  "latest",
  `sha256:${"ab".repeat(32)}`,
  "\x0a\x04",
  "\x10\x01",
];

function wire<Message>(
  name: string,
  decode: (bytes: Buffer) => Message,
  read: (message: Message) => unknown,
): FuzzTarget {
  return {
    name: `wire-${name}`,
    dictionary: WORDS,
    bytesMax: 4_096,
    run: (input) => {
      let message: Message;
      try {
        message = decode(Buffer.from(input));
      } catch {
        // The bytes are no message, so gRPC would end the call.
        return;
      }
      try {
        read(message);
      } catch (error) {
        if (!isMalformed(error)) throw error;
      }
    },
  };
}

export const WIRE_TARGETS: readonly FuzzTarget[] = [
  wire("greeting", control.Greet.requestDeserialize, nodeInfoFromMessage),
  wire("report", control.Report.responseDeserialize, reportFromMessage),
  wire("probe", control.Probe.requestDeserialize, probeFromMessage),
  wire("probe-answer", control.Probe.responseDeserialize, probeAnswerFromMessage),
  wire("probe-for", control.ProbeFor.requestDeserialize, probeForFromMessage),
  wire("members-told", control.TellMembers.requestDeserialize, gossipFromMessage),
  wire("compare-request", control.CompareMembers.requestDeserialize, compareRequestFromMessage),
  wire("compare-answer", control.CompareMembers.responseDeserialize, compareAnswerFromMessage),
  wire("subscriber-frame", metadata.Replicate.requestDeserialize, subscriberFrameFromMessage),
  wire("publisher-frame", metadata.Replicate.responseDeserialize, publisherFrameFromMessage),
  wire("pull-request", metadata.Pull.requestDeserialize, pullRequestFromMessage),
  wire("pull-frame", metadata.Pull.responseDeserialize, pullFrameFromMessage),
  wire("image-request", metadata.Lookup.requestDeserialize, imageRequestFromMessage),
  wire("image-state", metadata.DescribeImage.responseDeserialize, imageStateFromMessage),
  wire("audit-request", metadata.Audit.requestDeserialize, auditRequestFromMessage),
  wire("audit-answer", metadata.Audit.responseDeserialize, auditAnswerFromMessage),
  wire("audit-lane-request", metadata.AuditLane.requestDeserialize, auditLaneRequestFromMessage),
  wire("audit-lane-frame", metadata.AuditLane.responseDeserialize, laneFrameFromMessage),
  wire("have-request", blobs.Have.requestDeserialize, haveRequestFromMessage),
  wire("have-answer", blobs.Have.responseDeserialize, ({ found }) => found.map((blob) => blobFoundFromMessage(blob))),
  wire("read-request", blobs.Read.requestDeserialize, readRequestFromMessage),
  {
    name: "wire-chunks",
    dictionary: ["\0\0\0\0\x04\x0a\x02hi", "\0\0\0\0", "\x0a\x02", "\x10\x01", "\x01", "\xff\xff"],
    bytesMax: 1_024,
    run: readChunks,
  },
];

/** Reads a stream in pieces whose length the first byte determines. Our decoder must find the same data as gRPC. */
function readChunks(input: Uint8Array): void {
  const [pieceBytes = 1, ...rest] = input;
  const stream = Buffer.from(rest);
  const gathering = new MessageAssembler(CHUNK_MESSAGE_BYTES_MAX);
  try {
    for (let at = 0; at < stream.length; at += pieceBytes + 1) {
      gathering.add(stream.subarray(at, at + pieceBytes + 1));
      for (let message = gathering.next(); message !== undefined; message = gathering.next()) {
        const data = chunkData(message);
        if (Buffer.compare(data, blobs.Read.responseDeserialize(message).data) !== 0) throw new Error("other data");
      }
    }
  } catch (error) {
    if (!isMalformed(error)) throw error;
  }
}
