/**
 * Lists every command, with its line in `meridian --help`. A command's module is loaded only when the command runs:
 * `meridian version` must not pay for gRPC.
 */
import type { Command } from "commander";

import type { Session } from "./terminal/session.ts";

/** Adds one command, with its arguments, options, examples and action, to the program. */
export type DefineCommand = (program: Command, session: Session) => void;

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
    ["push", "push an image to a registry", async () => await import("./commands/images/push.ts")],
    ["pull", "pull an image into a folder or a file", async () => await import("./commands/images/pull.ts")],
    ["copy", "copy an image between repositories or registries", async () => await import("./commands/images/copy.ts")],
    ["import", "copy a whole registry", async () => await import("./commands/images/import.ts")],
    ["tag", "give an image another tag", async () => await import("./commands/images/tag.ts")],
    ["digest", "print the digest that a tag points to", async () => await import("./commands/images/digest.ts")],
    ["inspect", "show what an image is made of", async () => await import("./commands/images/inspect.ts")],
    ["scan", "show the vulnerabilities of an image", async () => await import("./commands/security/scan.ts")],
    [
      "vulnerabilities",
      "find the images that have a vulnerability",
      async () => await import("./commands/security/vulnerabilities.ts"),
    ],
    ["rollback", "point a tag back at its previous image", async () => await import("./commands/tags/rollback.ts")],
    ["rm", "remove a tag, a manifest or a repository", async () => await import("./commands/images/rm.ts")],
    ["undelete", "bring back a deleted image", async () => await import("./commands/images/undelete.ts")],
    ["tags", "list the tags of a repository", async () => await import("./commands/images/tags.ts")],
    ["repos", "list the repositories of a registry", async () => await import("./commands/images/repos.ts")],
    [
      "history",
      "show who moved a tag, when, where, from and to what",
      async () => await import("./commands/images/history.ts"),
    ],
  ]),
  ...group("Replication and policy", [
    ["policy", "show, test, plan or apply the policy", async () => await import("./commands/policy/policy.ts")],
    [
      "replication",
      "show which regions have an image, and how much of it",
      async () => await import("./commands/cluster/replication.ts"),
    ],
    ["wait", "wait until regions or edges have an image", async () => await import("./commands/cluster/wait.ts")],
    [
      "retention",
      "list what the retention rules would delete",
      async () => await import("./commands/policy/retention.ts"),
    ],
    [
      "upstream",
      "show or warm the cache of other registries",
      async () => await import("./commands/upstream/upstream.ts"),
    ],
    ["sync", "show or run what is followed and exported", async () => await import("./commands/policy/sync.ts")],
    ["edges", "list the edges of this hub; remove one", async () => await import("./commands/edges/edges.ts")],
    ["lag", "show how far each node is behind every other", async () => await import("./commands/cluster/lag.ts")],
    [
      "conflicts",
      "list tags that were moved concurrently",
      async () => await import("./commands/cluster/conflicts.ts"),
    ],
  ]),
  ...group("Cluster", [
    ["status", "show the cluster at a glance", async () => await import("./commands/cluster/status.ts")],
    ["probe", "push and pull through a name, as a client would", async () => await import("./probe/probe.ts")],
    ["events", "print or follow what happens in the cluster", async () => await import("./commands/cluster/events.ts")],
    ["gc", "inspect and run garbage collection", async () => await import("./commands/gc/gc.ts")],
    ["members", "list the nodes; evict or readmit one", async () => await import("./commands/cluster/members.ts")],
    [
      "verify",
      "check that all nodes hold the same, and list what differs",
      async () => await import("./commands/cluster/verify.ts"),
    ],
    ["release", "merge changes that a node holds back", async () => await import("./commands/cluster/release.ts")],
  ]),
  ...group("Accounts", [
    ["login", "log in to a registry", async () => await import("./commands/login/login.ts")],
    ["logout", "erase the credentials for a registry", async () => await import("./commands/login/logout.ts")],
    ["whoami", "print the name that you are logged in with", async () => await import("./commands/login/whoami.ts")],
    ["user", "add, list and remove users", async () => await import("./commands/accounts/user.ts")],
    ["robot", "add, list, renew and remove robots", async () => await import("./commands/accounts/robot.ts")],
    ["group", "add, list and remove groups", async () => await import("./commands/accounts/group.ts")],
    ["access", "grant, revoke and test rights", async () => await import("./commands/accounts/access.ts")],
    ["audit", "show the audit log", async () => await import("./commands/accounts/audit.ts")],
  ]),
  ...group("Node", [
    ["serve", "run a node", async () => await import("./commands/node/serve.ts")],
    ["cert", "create certificates for TLS", async () => await import("./commands/node/cert.ts")],
    [
      "config",
      "check or print the configuration of a node, client or proxy",
      async () => await import("./commands/node/config.ts"),
    ],
    ["backup", "back up a running node into a folder", async () => await import("./commands/node/backup.ts")],
    ["restore", "make a data directory from a backup", async () => await import("./commands/node/restore.ts")],
  ]),
  ...group("Other", [
    ["lab", "run three regions here, and inject faults", async () => await import("./lab/lab.ts")],
    [
      "completion",
      "print a completion script for bash, zsh or fish",
      async () => await import("./commands/node/completion.ts"),
    ],
    ["version", "print the version", async () => await import("./commands/node/version.ts")],
  ]),
];
