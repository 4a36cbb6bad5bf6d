// `skiff completion`: prints a script that derives its candidates from the --help texts.
#include <cstdio>

#include "skiff/program/commands/commands.hpp"

namespace skiff::commands {
namespace {

constexpr const char* kBashCompletion = R"sh(_skiff() {
  local skiff=${COMP_WORDS[0]} command=${COMP_WORDS[1]} word=${COMP_WORDS[COMP_CWORD]} found=
  local before=${COMP_WORDS[COMP_CWORD-1]} named='^(up|pause|resume|stop|start|down|open|status)$'
  if [[ $COMP_CWORD == 1 ]]; then
    found=$("$skiff" --help | sed -nE 's/^  skiff ([a-z]+).*/\1/p')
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

int completion_main(std::vector<std::string> args) {
  const std::string argument = args.size() == 1 ? args.front() : "";
  if (argument == "zsh") std::fputs("autoload -U +X bashcompinit && bashcompinit\n", stdout);
  if (argument == "zsh" || argument == "bash") {
    std::fputs(kBashCompletion, stdout);
    return 0;
  }
  const bool help = argument == "--help" || argument == "-h";
  std::fputs(
      "usage: skiff completion bash      print a completion script for Bash\n"
      "       skiff completion zsh       print a completion script for Zsh\n\n"
      "To enable it, add this to the shell's startup file: source <(skiff completion SHELL)\n",
      help ? stdout : stderr);
  return help ? 0 : 1;
}

}  // namespace skiff::commands
