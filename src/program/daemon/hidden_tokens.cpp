#include "skiff/program/daemon/hidden_tokens.hpp"

#include <algorithm>

namespace skiff::daemon {
namespace {

std::vector<std::string> saved_command_line;  // NOLINT: written once, by main()

}  // namespace

void hide_tokens(int argc, char** argv) {
  saved_command_line.assign(argv, argv + argc);
  const std::vector<std::string>& args = saved_command_line;
  for (std::size_t i = 1; i < args.size(); ++i) {
    for (const std::string flag : {"--token", "--agent-token", "--new-token"}) {
      if (args[i - 1] == flag) std::fill(argv[i], argv[i] + args[i].size(), '*');
      if (args[i].starts_with(flag + "=")) {
        std::fill(argv[i] + flag.size() + 1, argv[i] + args[i].size(), '*');
      }
    }
  }
}

const std::vector<std::string>& original_command_line() { return saved_command_line; }

}  // namespace skiff::daemon
