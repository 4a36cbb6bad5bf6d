// `skiff completion`: prints a script that derives its candidates from the --help texts.

#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/commands/commands.hpp"

namespace skiff::commands {
namespace {

constexpr const char* kBashCompletion = R"sh(_skiff() {
  local skiff=${COMP_WORDS[0]} command=${COMP_WORDS[1]} word=${COMP_WORDS[COMP_CWORD]} found=
  local before=${COMP_WORDS[COMP_CWORD-1]} named='^(up|pause|resume|stop|start|down|open|status)$'
  if [[ $COMP_CWORD == 1 || ($COMP_CWORD == 2 && $command == help) ]]; then
    found="help $("$skiff" help all | sed -nE 's/^  skiff ([a-z]+).*/\1/p')"
  elif [[ $word == -* ]]; then
    found=$("$skiff" "$command" --help 2>/dev/null | sed -nE 's/^  (-., |    )(--[^ ]+).*/\2/p')
  elif [[ $before == --context ]]; then
    found=$("$skiff" kubectl config get-contexts 2>/dev/null | sed -nE '2,$s/^[* ]*([^ ]+).*/\1/p')
  elif [[ $before == --cluster || ($before != -* && $command =~ $named) ]]; then
    found=$("$skiff" ls -o name)
  elif [[ $COMP_CWORD == 2 ]]; then
    found=$("$skiff" "$command" --help 2>/dev/null |
      sed -nE "s/^(usage:)? *skiff $command ([a-z]+).*/\2/p")
  fi
  COMPREPLY=($(compgen -W "$found" -- "$word"))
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
