import { Argument } from "commander";
import { COMPLETE_COMMAND } from "../../complete.ts";
import type { CliCommand } from "../../options.ts";
import type { Session } from "../../terminal/session.ts";

/** Each script asks meridian for candidates, and offers file names when there are none. */
const SCRIPTS = {
  bash: `_meridian() {
  COMPREPLY=($("$1" ${COMPLETE_COMMAND} "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _meridian meridian
`,
  zsh: `_meridian() {
  local -a found
  found=($("$words[1]" ${COMPLETE_COMMAND} "\${(@)words[2,CURRENT]}" 2>/dev/null))
  if (( $#found )); then compadd -a found; else _files; fi
}
compdef _meridian meridian
`,
  fish: `function __meridian_complete
  set -l words (commandline -opc)
  set -l current (commandline -ct)
  $words[1] ${COMPLETE_COMMAND} $words[2..] "$current" 2>/dev/null | string match -er .; or __fish_complete_path "$current"
end
complete -c meridian -f -a '(__meridian_complete)'
`,
} as const;

export function define(program: CliCommand, session: Session): void {
  program
    .command("completion")
    .addArgument(new Argument("<shell>").choices(Object.keys(SCRIPTS)))
    .description("Print a script that makes bash, zsh or fish complete commands, options and their values.")
    .examples([
      ['eval "$(meridian completion bash)"', "in ~/.bashrc"],
      ['eval "$(meridian completion zsh)"', "in ~/.zshrc, after compinit"],
      ["meridian completion fish | source", "in ~/.config/fish/config.fish"],
    ])
    .action((shell: keyof typeof SCRIPTS) => session.out.write(SCRIPTS[shell]));
}
