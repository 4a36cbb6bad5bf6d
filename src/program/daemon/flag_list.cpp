#include "skiff/program/daemon/flag_list.hpp"

#include "skiff/program/cmdutil/config_files.hpp"

namespace skiff::daemon {
namespace {

// A command can have a credential in its arguments, and a URL in its user information or query.
bool may_contain_credential(const cmdutil::Flags::Setting& flag) {
  if (flag.value_name == "TOKEN" || flag.value_name == "CMD") return !flag.value.empty();
  const bool url = flag.value_name.starts_with("URL") || flag.value.find("://") != flag.value.npos;
  return url && flag.value.find_first_of("@?") != flag.value.npos;
}

}  // namespace

Result<std::vector<cmdutil::Flags::Setting>> list_server_flags(std::span<const std::string> args) {
  ServerOptions options;
  cmdutil::Flags flags;
  add_role_flags(flags, options, false);
  SKIFF_TRY(const auto rest, flags.parse(args));
  if (!rest.empty()) return bad_request("unexpected argument \"" + rest.front() + "\"");
  if (!options.config.empty()) {
    SKIFF_TRY(const auto document, cmdutil::read_config_files(options.config));
    SKIFF_CHECK(flags.load(document, options.config));
  }
  return flags.settings();
}

std::map<std::string, std::string> public_flag_values(ServerOptions options, bool agent) {
  cmdutil::Flags flags;
  add_role_flags(flags, options, agent);
  std::map<std::string, std::string> values;
  for (const cmdutil::Flags::Setting& flag : flags.values()) {
    values[flag.name] = may_contain_credential(flag) ? "(redacted)" : flag.value;
  }
  return values;
}

std::string server_flag_value(ServerOptions options, std::string_view name) {
  cmdutil::Flags flags;
  add_role_flags(flags, options, false);
  for (const cmdutil::Flags::Setting& flag : flags.values()) {
    if (flag.name == name) return flag.value;
  }
  return "";
}

std::vector<Feature::Component> feature_components(const Features& features, bool agent) {
  std::vector<Feature::Component> out;
  for (const auto& feature : features) {
    const Feature::Component component = feature->component();
    if (!component.name.empty() && (!agent || component.on_every_node)) out.push_back(component);
  }
  return out;
}

bool is_agent_flag(std::string_view name) {
  ServerOptions options;
  cmdutil::Flags flags;
  add_role_flags(flags, options, true);
  return flags.has(name);
}

}  // namespace skiff::daemon
