import type { MetadataHandlers } from "../../../proto/gen/meridian/v1/Metadata.ts";
import { mapped } from "../../../shared/collections/mapped.ts";
import {
  auditAnswerToMessage,
  auditLaneRequestFromMessage,
  auditRequestFromMessage,
  laneFrameToMessage,
} from "../codec/audit.ts";
import { edgeRequestFromMessage } from "../codec/edges.ts";
import { historiesQuestionFromMessage, historiesToMessage, historyCoverageToMessage } from "../codec/histories.ts";
import { imageRequestFromMessage, imageStateToMessage, leaseFromMessage } from "../codec/images.ts";
import { lastValuesQuestionFromMessage, lastValuesToMessage } from "../codec/last-values.ts";
import { lastPullsRequestFromMessage, repositoryCursorFromMessage, repositoryPullsToMessage } from "../codec/pulls.ts";
import {
  publisherFrameToMessage,
  pullFrameToMessage,
  pullRequestFromMessage,
  subscriberFrameFromMessage,
} from "../codec/replication.ts";
import type { Answers } from "./answers.ts";

export function metadataService(answers: Answers): MetadataHandlers {
  return {
    Replicate: answers.exchange((calls, frames, signal) =>
      mapped(calls.replicate(mapped(frames, subscriberFrameFromMessage), signal), publisherFrameToMessage),
    ),
    Pull: answers.stream((calls, request, signal) =>
      mapped(calls.pull(pullRequestFromMessage(request), signal), pullFrameToMessage),
    ),
    Lookup: answers.unary(async (calls, request, signal) => {
      const { repo, reference } = imageRequestFromMessage(request);
      return { changes: [...(await calls.lookup(repo, reference, signal))] };
    }),
    LastValues: answers.unary(async (calls, request, signal) =>
      lastValuesToMessage(await calls.lastValues(lastValuesQuestionFromMessage(request), signal)),
    ),
    HistoryCoverage: answers.unary(async (calls, _, signal) =>
      historyCoverageToMessage(await calls.historyCoverage(signal)),
    ),
    Histories: answers.unary(async (calls, request, signal) =>
      historiesToMessage(await calls.histories(historiesQuestionFromMessage(request), signal)),
    ),
    DescribeImage: answers.unary(async (calls, request, signal) => {
      const { repo, reference } = imageRequestFromMessage(request);
      return imageStateToMessage(await calls.describeImage(repo, reference, signal, leaseFromMessage(request)));
    }),
    LastPulls: answers.unary(async (calls, request, signal) => {
      const { repo, names } = lastPullsRequestFromMessage(request);
      const times = await calls.lastPulls(repo, names, signal);
      return { ...times, pulledMs: [...times.pulledMs], pushedMs: [...times.pushedMs], waitedMs: [...times.waitedMs] };
    }),
    EdgeRecords: answers.unary(async (calls, request, signal) => ({
      json: JSON.stringify(await calls.edgeRecords(edgeRequestFromMessage(request), signal)),
    })),
    RepositoryPulls: answers.unary(async (calls, { after }, signal) =>
      repositoryPullsToMessage(await calls.repositoryPulls(repositoryCursorFromMessage(after), signal)),
    ),
    Audit: answers.unary(async (calls, request, signal) =>
      auditAnswerToMessage(await calls.audit(auditRequestFromMessage(request), signal)),
    ),
    AuditLane: answers.stream((calls, request, signal) => {
      const { lane, known } = auditLaneRequestFromMessage(request);
      return mapped(calls.auditLane(lane, known, signal), laneFrameToMessage);
    }),
  };
}
