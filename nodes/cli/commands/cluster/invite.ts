/** `meridian members invite`. */
import { INVITATIONS_API } from "../../../../shared/api/invitations.ts";
import { PEER_MODES } from "../../../../shared/cluster/invitation-token.ts";
import { type CliCommand, type ConfirmOptions, durationOf } from "../../options.ts";
import { findServer } from "../../remote/find-server.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";
import { reportSecrets } from "./removed-secrets.ts";

export type InviteOptions = ConfirmOptions & {
  readonly region?: string;
  readonly host?: string;
  readonly expires?: number;
  readonly withCaKey?: true;
  readonly tunnel?: true;
  readonly dialOut?: true;
  readonly replace?: true;
  readonly keepKey?: true;
  readonly force?: true;
  readonly dryRun?: true;
};

export function withInviteOptions(command: CliCommand): CliCommand {
  return command
    .option("--region <name>", "the new node's region")
    .option("--host <host>", "the DNS name or IP address at which nodes and clients reach it")
    .option("--expires <duration>", "how long the token works, at most 7d (default: 1h)", durationOf)
    .option("--with-ca-key", "give it the CA's key, so that it can invite and renew too")
    .option("--tunnel", "other regions connect to it through its HTTPS port, instead of the peer port")
    .option("--dial-out", "other regions cannot connect to it, so it keeps connections open to them")
    .option("--replace", "replace the member of this name, revoke its key, and rotate the signing key");
}

export function expectNoInviteOptions(options: InviteOptions): void {
  const { region, host, expires, withCaKey, tunnel, dialOut, replace } = options;
  if ((region ?? host ?? expires ?? withCaKey ?? tunnel ?? dialOut ?? replace) === undefined) return;
  throw usageError(
    "--region, --host, --expires, --with-ca-key, --tunnel, --dial-out and --replace work only with invite",
  );
}

export async function invite(node: string, options: InviteOptions, session: Session): Promise<void> {
  const { region, host, expires, withCaKey, tunnel, dialOut, replace } = options;
  if (region === undefined || host === undefined) {
    throw usageError("`members invite` needs --region and --host");
  }
  if (tunnel && dialOut) throw usageError("give --tunnel or --dial-out, but not both");
  const peerMode = PEER_MODES.find((mode) => options[mode] === true);
  const client = await findServer(options, session);
  const members = replace === true ? (await client.cluster(session.signal)).members : [];
  const json = { node, region, host, expiresInMs: expires, withCaKey, peerMode, replace, keepKey: options.keepKey };
  const value = await client.request(INVITATIONS_API.invite, { json }, session.signal);
  note(session, options.quiet, `run this on ${host} before ${safeText(value.expires)}; it works once, and is a secret`);
  await printResult(session, options.format, {
    value,
    text: `sudo meridian join ${safeText(value.token)} --systemd\n`,
  });
  const replaced = members.find((member) => member.node === node);
  if (replaced?.reachability === "reachable") {
    warn(session, `${node} is running, and is shut out when the token is used`);
  }
  if (value.removal !== undefined) reportSecrets({ node, stage: "invited", removal: value.removal }, options, session);
}

function usageError(what: string): CliError {
  const hint = "for example: meridian members invite us-1 --region us --host us.example.com";
  return new CliError({ exitCode: EXIT.usage, what, where: "meridian members", hint });
}
