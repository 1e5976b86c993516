/**
 * Lists every command, with its line in `meridian --help`. A command's module is loaded only when the command runs:
 * `meridian version` should not have to load gRPC.
 */

import type { CliCommand } from "./options.ts";
import type { Session } from "./terminal/session.ts";

/** Adds one command, with its arguments, options, examples and action, to the program. */
export type DefineCommand = (program: CliCommand, session: Session) => void;

export type CommandEntry = {
  readonly name: string;
  /** The heading that it is listed under. */
  readonly subject: string;
  readonly summary: string;
  readonly load: () => Promise<{ readonly define: DefineCommand }>;
};

type Row = readonly [name: string, summary: string, load: CommandEntry["load"]];

function group(subject: string, rows: readonly Row[]): readonly CommandEntry[] {
  return rows.map(([name, summary, load]) => ({ name, subject, summary, load }));
}

export const COMMANDS: readonly CommandEntry[] = [
  ...group("Images", [
    ["push", "push an image to a registry", () => import("./commands/images/push.ts")],
    ["pull", "pull an image into a directory or a file", () => import("./commands/images/pull.ts")],
    ["copy", "copy an image between repositories or registries", () => import("./commands/images/copy.ts")],
    ["promote", "copy an image, check the policy, then tag it", () => import("./commands/images/promote.ts")],
    ["import", "copy a whole registry", () => import("./commands/images/import.ts")],
    ["tag", "give an image another tag", () => import("./commands/images/tag.ts")],
    ["digest", "print the digest that a tag points to", () => import("./commands/images/digest.ts")],
    ["inspect", "show an image's platforms, config and layers", () => import("./commands/images/inspect.ts")],
    ["scan", "show the vulnerabilities of an image", () => import("./commands/security/scan.ts")],
    [
      "vulnerabilities",
      "find the images that have a vulnerability",
      () => import("./commands/security/vulnerabilities.ts"),
    ],
    ["rollback", "point a tag back at its previous image", () => import("./commands/tags/rollback.ts")],
    ["rm", "remove a tag, a manifest or a repository", () => import("./commands/images/rm.ts")],
    ["undelete", "bring back a deleted image", () => import("./commands/images/undelete.ts")],
    ["tags", "list the tags of a repository", () => import("./commands/images/tags.ts")],
    ["repos", "list the repositories of a registry", () => import("./commands/images/repos.ts")],
    ["history", "show who moved a tag, when, where, from and to what", () => import("./commands/images/history.ts")],
  ]),
  ...group("Replication and policy", [
    ["policy", "show, test, plan or apply the policy", () => import("./commands/policy/policy.ts")],
    [
      "replication",
      "show which regions have an image, and how much of it",
      () => import("./commands/cluster/replication.ts"),
    ],
    ["copies", "list the images with too few copies", () => import("./commands/cluster/copies.ts")],
    ["wait", "wait until regions or edges have an image", () => import("./commands/cluster/wait.ts")],
    ["retention", "list what the retention rules would delete", () => import("./commands/policy/retention.ts")],
    ["in-use", "report or show the images that are running", () => import("./commands/in-use/in-use.ts")],
    ["upstream", "show or warm the cache of other registries", () => import("./commands/upstream/upstream.ts")],
    ["sync", "show or run follow and export rules", () => import("./commands/policy/sync.ts")],
    ["edges", "list the edges of this hub; remove one", () => import("./commands/edges/edges.ts")],
    ["traffic", "show pulls, copied bytes and their cost", () => import("./commands/cluster/traffic.ts")],
    ["lag", "show the replication lag between nodes", () => import("./commands/cluster/lag.ts")],
    ["conflicts", "list tags that were moved concurrently", () => import("./commands/cluster/conflicts.ts")],
  ]),
  ...group("Cluster", [
    ["status", "show the cluster at a glance", () => import("./commands/cluster/status.ts")],
    ["probe", "push and pull through a name, as a client would", () => import("./probe/probe.ts")],
    ["drill", "rehearse the loss of a region, and write a report", () => import("./drill/drill.ts")],
    ["events", "print or follow cluster events", () => import("./commands/cluster/events.ts")],
    ["webhook", "list the webhooks with their backlog; test one", () => import("./commands/cluster/webhook.ts")],
    ["usage", "show what fills the disks", () => import("./commands/gc/usage.ts")],
    ["gc", "inspect and run garbage collection", () => import("./commands/gc/gc.ts")],
    ["members", "list the nodes; invite, drain, evict or admit one", () => import("./commands/cluster/members.ts")],
    ["verify", "check that nodes are consistent, and list differences", () => import("./commands/cluster/verify.ts")],
    ["release", "merge changes that a node holds back", () => import("./commands/cluster/release.ts")],
  ]),
  ...group("Accounts", [
    ["login", "log in to a registry", () => import("./commands/login/login.ts")],
    ["logout", "erase the credentials for a registry", () => import("./commands/login/logout.ts")],
    ["whoami", "print the name that you are logged in with", () => import("./commands/login/whoami.ts")],
    ["user", "add, list and remove users", () => import("./commands/accounts/user.ts")],
    ["robot", "add, list, renew and remove robots", () => import("./commands/accounts/robot.ts")],
    ["group", "add, list and remove groups", () => import("./commands/accounts/group.ts")],
    ["access", "grant, revoke and test permissions", () => import("./commands/accounts/access.ts")],
    ["secret", "set, list and remove secrets", () => import("./commands/accounts/secret.ts")],
    ["audit", "show the audit log", () => import("./commands/accounts/audit.ts")],
  ]),
  ...group("Node", [
    ["init", "set up the first node of a cluster", () => import("./setup/init.ts")],
    ["join", "set up a node from an invitation", () => import("./setup/join.ts")],
    ["serve", "run a node", () => import("./commands/node/serve.ts")],
    ["service", "update or remove the systemd service", () => import("./setup/service.ts")],
    ["cert", "create certificates for TLS", () => import("./commands/node/cert.ts")],
    [
      "config",
      "check or print the configuration of a node, client or proxy",
      () => import("./commands/node/config.ts"),
    ],
    ["backup", "back up a running node into a directory", () => import("./commands/node/backup.ts")],
    ["restore", "make a data directory from a backup", () => import("./commands/node/restore.ts")],
  ]),
  ...group("Other", [
    ["lab", "run three regions here, and inject faults", () => import("./lab/lab.ts")],
    ["completion", "print a completion script for bash, zsh or fish", () => import("./commands/node/completion.ts")],
    ["version", "print the version", () => import("./commands/node/version.ts")],
  ]),
];
