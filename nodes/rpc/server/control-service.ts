import type { ControlHandlers } from "../../../proto/gen/meridian/v1/Control.ts";
import { nodeInfoFromMessage, nodeInfoToMessage, reportToMessage } from "../codec/control.ts";
import { departureFromMessage, refusalToMessage } from "../codec/departure.ts";
import {
  compareAnswerToMessage,
  comparedFromMessage,
  membersToldFromMessage,
  probeAnswerToMessage,
  probeForFromMessage,
  probeFromMessage,
} from "../codec/members.ts";
import type { Answers } from "./answers.ts";

export function controlService(answers: Answers): ControlHandlers {
  return {
    Greet: answers.unary(async (calls, nodeInfo, signal) =>
      nodeInfoToMessage(await calls.greet(nodeInfoFromMessage(nodeInfo), signal)),
    ),
    Probe: answers.unary(async (calls, probe, signal) =>
      probeAnswerToMessage(await calls.probe(probeFromMessage(probe), signal)),
    ),
    ProbeFor: answers.unary(async (calls, request, signal) => ({
      isReached: await calls.probeFor(probeForFromMessage(request), signal),
    })),
    TellMembers: answers.unary(async (calls, told, signal) => {
      await calls.tellMembers(membersToldFromMessage(told), signal);
      return {};
    }),
    CompareMembers: answers.unary(async (calls, compared, signal) =>
      compareAnswerToMessage(await calls.compareMembers(comparedFromMessage(compared), signal)),
    ),
    Depart: answers.unary(async (calls, request, signal) =>
      refusalToMessage(await calls.depart(departureFromMessage(request), signal)),
    ),
    Report: answers.unary(async (calls, { brief }, signal) =>
      reportToMessage(await calls.report(signal, brief ? "brief" : undefined)),
    ),
  };
}
