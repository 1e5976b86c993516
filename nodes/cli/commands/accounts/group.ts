import { GROUPS_API } from "../../../../shared/api/groups.ts";
import type { CliCommand, ConfirmOptions, ServerOptions } from "../../options.ts";
import { printCall } from "../../remote/find-server.ts";
import { warn } from "../../terminal/output.ts";
import { confirm } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable, safeText } from "../../terminal/table.ts";
import { addExamples, apiCommand } from "./api-command.ts";

export function define(program: CliCommand, session: Session): void {
  const parent = program
    .command("group")
    .description("Manage groups of accounts. What is granted to group:NAME applies to all its members.");

  apiCommand(parent, "add <group> [accounts...]", "Add accounts to a group. Creates the group if needed.").action(
    async (group: string, members: string[], options: ServerOptions) => {
      await printCall(session, options, [GROUPS_API.add, { json: { group, members } }], ({ changed }) =>
        members.length === 0 ? `the group ${group} exists\n` : `added ${namesOf(changed)} to ${group}\n`,
      );
    },
  );

  apiCommand(parent, "list", "List the groups, including those of single sign-on.").action(
    async (options: ServerOptions) => {
      await printCall(session, options, [GROUPS_API.list, {}], ({ groups }) =>
        formatTable(
          ["NAME", "KIND", "MEMBERS"],
          groups.map(({ name, kind, members }) => [name, kind, members.join(", ")]),
        ),
      );
    },
  );

  apiCommand(
    parent,
    "rm <group> [accounts...]",
    "Remove accounts from a group. Without accounts, remove the group and its grants.",
  )
    .yesOption("do not ask before removing the group")
    .action(async (group: string, members: string[], options: ConfirmOptions) => {
      if (members.length === 0) {
        await confirm(session, `Remove the group ${group}, with its grants? This cannot be undone.`, options.yes);
        const text = `removed the group ${group} and its grants\n`;
        await printCall(session, options, [GROUPS_API.remove, { json: { group } }], () => text);
        return;
      }
      const call = [GROUPS_API.removeMembers, { json: { group, members } }] as const;
      const outcome = await printCall(
        session,
        options,
        call,
        ({ changed }) => `removed ${namesOf(changed)} from ${group}\n`,
      );
      for (const name of members) if (!outcome.changed.includes(name)) warn(session, `${name} was not in ${group}`);
    });

  addExamples(parent, [
    ["meridian group add team-a alice bob", "then grant permissions to group:team-a"],
    ["meridian group list", "with their members"],
    ["meridian group rm team-a bob", "applies to issued tokens too"],
    ["meridian group rm team-a", "the whole group"],
  ]);
}

function namesOf(names: readonly string[]): string {
  return names.length === 0 ? "nobody" : safeText(names.join(", "));
}
