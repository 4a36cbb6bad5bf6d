#include "options/flag_list.hpp"

#include "options/config_files.hpp"

namespace skiff::app {

Result<std::vector<kubectl::Flags::Setting>> list_server_flags(std::span<const std::string> args) {
  ServerOptions options;
  kubectl::Flags flags;
  add_role_flags(flags, options, false);
  SKIFF_TRY(const auto rest, flags.parse(args));
  if (!rest.empty()) return bad_request("unexpected argument \"" + rest.front() + "\"");
  if (!options.config.empty()) {
    SKIFF_TRY(const auto document, read_config_files(options.config));
    SKIFF_CHECK(flags.load(document, options.config));
  }
  return flags.settings();
}

bool is_agent_flag(std::string_view name) {
  ServerOptions options;
  kubectl::Flags flags;
  add_role_flags(flags, options, true);
  return flags.has(name);
}

}  // namespace skiff::app
