/** Tells the operator what becomes of the secrets of a machine that leaves, or is evicted or replaced. */
import type { RemovalJson } from "../../../../shared/api/removal.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { note, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

const KEEP_KEY_HINT = "--keep-key skips that for a destroyed machine";
const ROTATION = {
  evicted: "rotated the signing key: all sessions and open invitations have ended",
  planned: `this would rotate the signing key, and end all sessions and open invitations; ${KEEP_KEY_HINT}`,
  invited: `using the token rotates the signing key, and ends all sessions and other invitations; ${KEEP_KEY_HINT}`,
} as const;

type Report = {
  readonly node: string;
  readonly stage: keyof typeof ROTATION;
  readonly removal: RemovalJson;
};
type Options = { readonly quiet?: boolean | undefined; readonly keepKey?: true };

export function reportSecrets({ node, stage, removal }: Report, options: Options, session: Session): void {
  warnOfCaKey(node, removal, session);
  if (!removal.accounts) return;
  if (options.keepKey === true) {
    note(session, options.quiet, `the signing key is kept: whoever has the disk of ${node} can log in as anybody`);
    return;
  }
  if (removal.rotationProblem === undefined) note(session, options.quiet, ROTATION[stage]);
  for (const gap of gapsOf(node, removal)) warn(session, safeText(gap));
  note(session, options.quiet, `${node} also knew these; if it was stolen, follow docs/stolen-machine.md:`);
  for (const secret of secretsOf(removal)) note(session, options.quiet, `  ${secret}`);
  note(session, options.quiet, `afterwards take a new backup: without it, a restored cluster trusts ${node}`);
}

/** A node that leaves erases the cluster's keys, but no file that its configuration names. */
export function reportDeparture(node: string, departure: RemovalJson, { quiet }: Options, session: Session): void {
  warnOfCaKey(node, departure, session);
  if (departure.accounts) for (const gap of gapsOf(node, departure)) warn(session, safeText(gap));
  const files = "images, password hashes, and the keys and passwords that its configuration names";
  note(session, quiet, `erase the disk of ${node} before you give it away: a leave does not delete ${files}`);
}

function warnOfCaKey(node: string, { caKey }: RemovalJson, session: Session): void {
  if (!caKey) return;
  const remedy = "replace the CA, unless that disk is erased or destroyed";
  warn(session, `${node} has the CA's key, with which anybody can join: ${remedy}`);
}

/** @throws {CliError} if the eviction left the signing key as it was, so that no script takes it for complete. */
export function expectRotated(node: string, removal: RemovalJson | undefined): void {
  if (removal?.rotationProblem === undefined) return;
  const harm = removal.accounts
    ? `${node} can still sign logins, because the key was not rotated`
    : `the status cannot list the secrets that ${node} knows`;
  throw new CliError({
    exitCode: EXIT.partial,
    what: `${harm}: ${safeText(removal.rotationProblem)}`,
    hint: "repeat the command with another node as --server",
  });
}

function* gapsOf(node: string, { peerTls, unconfirmed }: RemovalJson): Generator<string> {
  if (!peerTls) {
    yield `without peers.tls, no member can keep the new key from ${node}; stop it, then run meridian access rotate-key`;
  }
  if (unconfirmed.length > 0) {
    yield `these members do not answer, and trust ${node} and the old key until they catch up: ${unconfirmed.join(", ")}`;
  }
}

function* secretsOf({ caKey, peerTls }: RemovalJson): Generator<string> {
  const replaceCa = "meridian cert create-ca, and new certificates for all nodes";
  yield "the first password, if it had the file: meridian user passwd admin";
  if (caKey) yield `the CA's key: ${replaceCa}; with clusterSecret, the steps of meridian cert create-secret --from`;
  else if (peerTls) yield `its certificate, which clients still trust: ${replaceCa}`;
  yield "all password hashes, and the passwords sent to it: meridian user passwd NAME";
  yield "the robot tokens sent to it: meridian robot renew NAME --overlap 0";
  yield "the cluster's secrets: meridian status names each until you set a new value";
  yield "its secrets for buckets, upstreams, webhooks and single sign-on: meridian config print names the files";
}
