/**
 * `meridian wait --edges`. A stored list of an edge's images would be large, and wrong after a tag move that the edge
 * could not report. So each wait sends the edges a question (do you have this image?) with a random ID, and counts only
 * the answers to it. They cannot be older than the wait, regardless of clock skew. The price is that an edge receives
 * the question only at its next report.
 *
 * A new edge that has reported only to the other side of a partition is unknown here, and is not awaited.
 */
import { type AwaitedEdgeJson, type EdgeAnswer, type EdgeJson, HIDDEN_EDGE_NAME } from "../../../shared/api/edges.ts";
import { compileGlob, type Glob, isWellFormedGlob } from "../../../shared/glob/glob.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import { accessProblem, listEdges, shortNameOf } from "../../cluster/edges/describe-edges.ts";
import type { EdgeExchange } from "../../cluster/edges/edge-exchange.ts";
import type { EdgeTable } from "../../cluster/edges/edge-table.ts";
import { pause } from "../../cluster/runtime/deadline.ts";
import type { ClusterView } from "../../cluster/status/cluster-view.ts";
import type { WaitOutcome, WaitRequest } from "../../cluster/status/wait-for-image.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const POLL_PERIOD_MS = 500;
/** A whole name, or whole words and `*`. With other globs, the counts would reveal the names letter by letter. */
const ANONYMOUS_SELECTOR = /^(?:[a-z0-9.-]+|(?:[a-z0-9]+-)*\*)$/;

type Deps = Pick<Ports, "clock" | "timers"> &
  Pick<Metadata, "reader"> & {
    readonly accounts: Pick<Accounts, "phase" | "directory">;
    readonly clusterView: Pick<ClusterView, "wait">;
    readonly edgeTable: EdgeTable;
    readonly edgeExchange: EdgeExchange;
  };

/** `edges` is "all", or a glob on their names. */
type EdgeWaitRequest = WaitRequest & { readonly edges: string; readonly isAnonymous?: boolean };
type SelectedEdge = EdgeJson & { readonly isRevoked?: boolean };
type EdgeWaitOutcome = WaitOutcome & { readonly edges: AwaitedEdgeJson[] };

/**
 * Waits until the selected edges and regions have the image. The regions determine the expected digest.
 * @throws {RegistryError} 400 for a bad glob; `DENIED`; `TOOMANYREQUESTS`.
 */
export async function waitForEdges(
  deps: Deps,
  request: EdgeWaitRequest,
  signal: AbortSignal,
): Promise<EdgeWaitOutcome> {
  const { edgeTable, edgeExchange, clusterView, clock, timers } = deps;
  const { repo, reference } = request;
  expectValidSelector(request);
  const endMs = clock.monotonicMs() + request.timeoutMs;
  const remainingMs = (): number => Math.max(0, Math.ceil(endMs - clock.monotonicMs()));
  const image = { repository: repo, reference: reference.kind === "tag" ? reference.tag : reference.digest };
  const globs = new Map<string, Glob>();
  const answers = new Map<string, EdgeAnswer>();
  let digest: Digest | undefined;
  let question = edgeExchange.ask(image);
  try {
    await edgeExchange.refresh(signal);
    while (true) {
      const regions = await clusterView.wait({ ...request, timeoutMs: remainingMs() }, signal);
      // The tag has moved, so ask again: after a rollback, a stale answer would match the digest.
      if (digest !== undefined && regions.digest !== digest) {
        edgeExchange.withdraw(question);
        question = edgeExchange.ask(image);
        answers.clear();
      }
      digest = regions.digest;

      const questionId = question.id;
      const selected = await selectEdges(deps, request, globs);
      for (const edge of selected) {
        const answer = edgeTable.get(edge.id)?.answers.find(({ id }) => id === questionId);
        if (answer !== undefined) answers.set(edge.id, answer);
      }
      const edges = describeAwaited(selected, answers, digest);
      const isReached = regions.isReached && edges.length > 0 && edges.every(({ reached }) => reached);
      if (isReached || remainingMs() === 0 || signal.aborted) {
        return { ...regions, isReached, edges: request.isAnonymous === true ? anonymize(edges) : edges };
      }
      await pause(timers, Math.min(POLL_PERIOD_MS, remainingMs()), signal);
    }
  } finally {
    edgeExchange.withdraw(question);
  }
}

/** An entry that `reinstalled-edges.ts` has kept is still awaited: it could be a second site that is switched off. */
function describeAwaited(
  edges: readonly SelectedEdge[],
  answers: ReadonlyMap<string, EdgeAnswer>,
  digest: Digest | undefined,
): AwaitedEdgeJson[] {
  const answeredNames = new Set(edges.filter(({ id }) => answers.has(id)).map(shortNameOf));
  return edges.map((edge) => {
    const { id, name, state, lastContact, isStopped } = edge;
    const contact = { name, state, lastContact, ...(isStopped === true && { isStopped }) };
    const why = whyNotReached(edge, answers.get(id), digest);
    if (why === undefined) return { ...contact, reached: true };
    const mayBeReplaced = !answers.has(id) && answeredNames.has(shortNameOf(edge));
    return { ...contact, reached: false, why, ...(mayBeReplaced && { mayBeReplaced }) };
  });
}

function expectValidSelector({ edges, isAnonymous }: EdgeWaitRequest): void {
  if (!isWellFormedGlob(edges, "tag")) {
    const message = 'edges must be "all" or a glob on their names, such as "shop-*"';
    throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message });
  }
  if (isAnonymous === true && !ANONYMOUS_SELECTOR.test(edges)) {
    const message = 'without a login, edges must be "all", a name, or whole words and a star, such as "shop-*"';
    throw new RegistryError("DENIED", undefined, { message });
  }
}

/** Keeps an entry for each edge, because clients derive the counts and their exit code from the list. */
function anonymize(edges: readonly AwaitedEdgeJson[]): AwaitedEdgeJson[] {
  return edges
    .toSorted((left, right) => Number(left.reached) - Number(right.reached))
    .map(({ reached }) => ({ name: HIDDEN_EDGE_NAME, state: "unknown", lastContact: "", reached }));
}

async function selectEdges(
  deps: Deps,
  { repo, reference, edges }: EdgeWaitRequest,
  globs: Map<string, Glob>,
): Promise<readonly SelectedEdge[]> {
  const tags = reference.kind === "tag" ? [reference.tag] : await deps.reader.tagsAt(repo, reference.digest);
  const matches = (pattern: string, names: readonly string[]): boolean =>
    names.some((name) => globs.getOrInsertComputed(pattern, compileGlob).matches(name));
  const following = listEdges(deps).filter(
    (edge) =>
      (edges === "all" || matches(edges, [edge.name, shortNameOf(edge)])) &&
      matches(edge.match, [repo]) &&
      // For an untagged image, the hub cannot evaluate an edge's tag filter.
      (edge.tags === undefined || tags.length === 0 || matches(edge.tags, tags)),
  );
  // An edge that has lost its access goes on serving what it has. One with `**` and a narrow grant never had the image.
  return following.flatMap((edge) => {
    if (!isDenied(deps, edge, repo)) return edge;
    const hadGrant = deps.edgeTable.get(edge.id)?.grants?.some((pattern) => matches(pattern, [repo])) === true;
    const problem = accessProblem(deps.accounts, edge.robot ?? "", globs.getOrInsertComputed(edge.match, compileGlob));
    return hadGrant || problem !== undefined ? { ...edge, isRevoked: true } : [];
  });
}

/** Whether the edge's robot may not pull `repo`. An edge whose robot was deleted still serves, so it is awaited. */
function isDenied(deps: Deps, { robot }: EdgeJson, repo: RepositoryName): boolean {
  const { phase, directory } = deps.accounts;
  if (phase !== "ready" || robot === undefined) return false;
  const { byName, rights } = directory.current;
  return byName.has(robot) && rights.find(robot, "pull", repo) === undefined;
}

/** Leaves the edge's `problem` out, which may name a repository that the caller may not see. */
function whyNotReached(
  { state, isStopped, isRevoked }: SelectedEdge,
  answer: EdgeAnswer | undefined,
  digest: Digest | undefined,
): string | undefined {
  if (isRevoked === true) return "its robot may no longer pull the image";
  if (isStopped === true) return "it has been shut down";
  if (state === "silent") return "it has stopped reporting";
  if (answer === undefined) return "it has not answered yet";
  if (answer.digest === undefined) return "it lacks the image";
  return answer.digest === digest ? undefined : `it serves ${answer.digest}`;
}
