import { createHash } from "node:crypto";
import {
  EDGE_PERIOD_MS_MIN,
  EDGE_PROBLEM_LENGTH_MAX,
  EDGE_PULLS_MAX,
  EDGE_QUESTIONS_MAX,
  EDGE_REPORT_GAP_MS,
  type EdgeDeltas,
  type EdgeReceipt,
  type EdgeReport,
  type EdgeStart,
  type EdgeStatus,
  edgePeriodMs,
} from "../../../shared/api/edges.ts";
import { ANONYMOUS, type Caller } from "../../../shared/auth/caller.ts";
import { givesPermission } from "../../../shared/auth/permissions.ts";
import { descendsFrom, TRACED_STARTS } from "../../../shared/cluster/identity.ts";
import { defined } from "../../../shared/defined.ts";
import { safeText } from "../../../shared/format.ts";
import { isWellFormedGlob } from "../../../shared/glob/glob.ts";
import { isDigest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { isRepositoryName, isTag } from "../../../shared/oci/reference.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { EdgeExchange } from "../../cluster/edges/edge-exchange.ts";
import type { EdgeTable } from "../../cluster/edges/edge-table.ts";
import type { PullRecorder } from "../../cluster/pulls/pull-recorder.ts";
import type { Ports } from "../../ports/ports.ts";
import { replaceFormerEntry } from "./reinstalled-edges.ts";

export const EDGES_MAX = 5_000;
const EDGES_PER_ROBOT_MAX = 2_000;
/** Keeps a record small. The revocation of a further grant is noticed only if it leaves the edge nothing to pull. */
const GRANTS_KEPT_MAX = 32;

type Deps = Pick<Ports, "clock" | "telemetry"> & {
  readonly accounts: Pick<Accounts, "phase" | "directory">;
  readonly policy: Pick<PolicyView, "current">;
  readonly edgeTable: EdgeTable;
  readonly edgeExchange: Pick<EdgeExchange, "questions">;
  readonly pulls: Pick<PullRecorder, "recordReported">;
};

/**
 * Handles an edge's status report at the hub. The edge's ID includes its robot account, which prevents spoofing. The
 * receipt's `questions` ask whether the edge has certain images, and its next report carries the `answers`.
 * @throws {RegistryError} `DENIED` for a non-robot, a viewer or too many edges; `TOOMANYREQUESTS`; 400 for a bad glob.
 */
export async function acceptEdgeReport(
  deps: Deps,
  report: EdgeReport,
  caller: Pick<Caller, "name" | "may">,
): Promise<EdgeReceipt> {
  const { edgeTable, edgeExchange, pulls, telemetry } = deps;
  const robot = robotOf(deps, caller.name);
  const id = shortHash(`${robot ?? ""} ${report.status.node} ${report.instance}`);
  const known = edgeTable.get(id);
  const start = report.start && { origin: report.start.origin, boot: report.start.boot, nonce: report.start.nonce };
  if (start !== undefined && known?.start !== undefined && !isSameDisk(start, known.start)) {
    // No entry is added yet, because this may be a delayed report from before a restart.
    return { periodMs: EDGE_PERIOD_MS_MIN, questions: [], pullsRecorded: false, isClone: true };
  }
  if (known === undefined) expectBelowEdgeLimit(deps, robot);
  else if (known.agoMs < EDGE_REPORT_GAP_MS) {
    throw new RegistryError("TOOMANYREQUESTS", undefined, { message: "this edge has only just reported" });
  }

  const questions = edgeExchange
    .questions()
    .filter(({ repository }) => caller.may("pull", repository))
    .slice(0, EDGE_QUESTIONS_MAX);
  const answers = report.answers
    .filter((answer) => questions.some((question) => question.id === answer.id))
    .map((answer) => ({ id: answer.id, ...(answer.digest === undefined ? {} : { digest: answer.digest }) }));
  const status = parseStatus(report.status);
  const grants = robot === undefined ? undefined : grantsSoFar(deps, robot, known?.grants);
  const record = {
    id,
    ...defined({ robot, start, grants, replaces: replaceFormerEntry(deps, { id, robot, report }) }),
    status,
    answers,
  };
  edgeTable.write({ ...record, ...(report.pulls.length === EDGE_PULLS_MAX && { hasMorePulls: true }) });
  telemetry.count("meridian_edge_reports_total", {});

  const allowed = report.pulls.flatMap(({ repository: repo, reference: name, agoMs }) =>
    isRepositoryName(repo) && (isTag(name) || isDigest(name)) && caller.may("pull", repo) ? { repo, name, agoMs } : [],
  );
  const periodMs = edgePeriodMs(edgeTable.size);
  const pullsRecorded = await pulls.recordReported(allowed);
  if (!pullsRecorded) edgeTable.write({ ...record, hasMorePulls: true });
  const { forgetDeletesAfterMs } = deps.policy.current();
  const grantsHash = robot === undefined ? undefined : grantsHashOf(deps, robot);
  return { periodMs, questions, pullsRecorded, ...defined({ forgetDeletesAfterMs, grantsHash }) };
}

function grantsSoFar({ accounts }: Deps, robot: string, earlier: readonly string[] = []): string[] {
  const current = accounts.directory.current.rights.globsOf(robot, "pull").map(({ pattern }) => pattern);
  return [...new Set([...earlier, ...current])].slice(0, GRANTS_KEPT_MAX);
}

/** Covers each grant's write, because the edge also misses pushes if a grant ends and returns between two reports. */
function grantsHashOf({ accounts: { directory } }: Deps, robot: string): string {
  const grants = directory.current.rights.grantsOf(robot).filter((grant) => givesPermission(grant, "pull"));
  const writes = grants.map((grant) => {
    const dot = directory.dotOf(grant);
    return `${grant.match} ${dot?.origin} ${dot?.seq}`;
  });
  return shortHash(writes.toSorted().join(" "));
}

function shortHash(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 16);
}

/**
 * Whether `start` is the process that reported last, or a restart of it. A later start that cannot be traced counts as a
 * restart. If it was a clone's, the other site's next report has the earlier start, and separates the two.
 */
function isSameDisk(start: EdgeStart, last: EdgeStart): boolean {
  const starts = start.boot - last.boot;
  const isUntraceable = starts > TRACED_STARTS || (starts > 0 && start.origin !== last.origin);
  return isUntraceable || descendsFrom(start, last);
}

function robotOf(deps: Deps, name: string): string | undefined {
  const { phase, directory } = deps.accounts;
  if (phase === "off") return undefined;
  const { byName, rights } = directory.current;
  if (byName.get(name)?.some(({ kind }) => kind === "robot") !== true) {
    throw new RegistryError("DENIED", undefined, {
      message: `${name} is not a robot, and an edge reports under a robot`,
    });
  }
  // A robot without grants may report that it cannot pull, but a viewer must not be able to hold up `wait --edges`.
  const grants = rights.grantsOf(name).filter(({ who }) => who !== ANONYMOUS);
  if (grants.length > 0 && grants.every(({ right }) => right === "view")) {
    throw new RegistryError("DENIED", undefined, { message: `${name} may only view, and an edge needs pull` });
  }
  return name;
}

function expectBelowEdgeLimit({ edgeTable }: Deps, robot: string | undefined): void {
  const isRobotFull = robot !== undefined && edgeTable.countOf(robot) >= EDGES_PER_ROBOT_MAX;
  if (!isRobotFull && edgeTable.size < EDGES_MAX) return;
  const full = isRobotFull ? `${robot} has ${EDGES_PER_ROBOT_MAX}` : `this hub has ${EDGES_MAX}`;
  throw new RegistryError("DENIED", undefined, { message: `${full} edges; remove some with meridian edges rm` });
}

/** Validates the globs and drops unknown keys, which could have any size. */
function parseStatus({
  node,
  version,
  state,
  match,
  tags,
  images,
  behind,
  blocked,
  problem,
  freeBytes,
  totalBytes,
  savedBytes,
  deltas,
  isStopped,
}: EdgeStatus): EdgeStatus {
  if (!isWellFormedGlob(match, "repository") || (tags !== undefined && !isWellFormedGlob(tags, "tag"))) {
    throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message: "match and tags must be globs" });
  }
  return {
    node,
    version,
    state,
    match,
    images,
    behind,
    ...(tags === undefined ? {} : { tags }),
    ...(blocked === undefined ? {} : { blocked }),
    ...(problem === undefined ? {} : { problem: safeText(problem).slice(0, EDGE_PROBLEM_LENGTH_MAX) }),
    ...(freeBytes === undefined ? {} : { freeBytes }),
    ...(totalBytes === undefined ? {} : { totalBytes }),
    ...(savedBytes === undefined ? {} : { savedBytes }),
    ...(deltas === undefined ? {} : { deltas: parseDeltas(deltas) }),
    ...(isStopped === true && { isStopped }),
  };
}

function parseDeltas({ rebuilt, missed, mainCause }: EdgeDeltas): EdgeDeltas {
  return { rebuilt, missed, ...(mainCause === undefined ? {} : { mainCause }) };
}
