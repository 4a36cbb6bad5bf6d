// `skiff completion`: prints a script that derives its candidates from the --help texts.

#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/commands/commands.hpp"

namespace skiff::commands {
namespace {

constexpr const char* kBashCompletion = R"sh(_skiff() {
  local skiff=${COMP_WORDS[0]} command=${COMP_WORDS[1]} word=${COMP_WORDS[COMP_CWORD]} found=
  local name before=${COMP_WORDS[COMP_CWORD-1]}
  local named='^(up|pause|resume|stop|start|down|open|status)$'
  if [[ $COMP_CWORD == 1 || ($COMP_CWORD == 2 && $command == help) ]]; then
    found=$(echo help; "$skiff" help all | sed -nE 's/^  skiff ([a-z]+).*/\1/p')
  elif [[ $word == -* ]]; then
    found=$("$skiff" "$command" --help 2>/dev/null | sed -nE 's/^  (-., |    )(--[^ ]+).*/\2/p')
  elif [[ $before == --context ]]; then
    found=$("$skiff" kubectl config get-contexts -o name 2>/dev/null)
  elif [[ $before == --cluster || ($before != -* && $command =~ $named) ]]; then
    found=$("$skiff" ls -o name)
  elif [[ $COMP_CWORD == 2 && $command != *[!a-z-]* ]]; then
    found=$("$skiff" "$command" --help 2>/dev/null |
      sed -nE "s/^(usage:)? *skiff $command ([a-z]+).*/\2/p")
  fi
  # compgen -W would run the substitutions in a name, and the shell inserts a reply unquoted.
  COMPREPLY=()
  while IFS= read -r name; do
    [[ -n $name && $name == "$word"* ]] && COMPREPLY+=("$(printf %q "$name")")
  done <<<"$found"
  return 0
}
complete -o default -F _skiff skiff
)sh";

}  // namespace

Result<int> completion_main(cmdutil::CommandLine& line) {
  const char* usage =
      "usage: skiff completion bash      print a completion script for Bash\n"
      "       skiff completion zsh       print a completion script for Zsh\n\n"
      "To enable it, add this to the shell's startup file: source <(skiff completion SHELL)\n";
  SKIFF_TRY(const auto shell, line.parse_subcommand(usage, {{"bash"}, {"zsh"}}));
  if (shell[0] == "zsh") print_out("autoload -U +X bashcompinit && bashcompinit\n");
  print_out("{}", kBashCompletion);
  return 0;
}

}  // namespace skiff::commands
