// The flags of `skiff server` as data, for commands that start servers and agents.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "options/options.hpp"
#include "skiff/kubectl/flags.hpp"

namespace skiff::app {

// Adds all flags of `skiff server` or `skiff agent`.
void add_role_flags(kubectl::Flags& flags, ServerOptions& options, bool agent);

// The flags that `args` set, directly or through --config. Values are not validated beyond their
// type; parse_server_options() does that.
Result<std::vector<kubectl::Flags::Setting>> list_server_flags(std::span<const std::string> args);

// The value in `options` of every flag of `skiff server` or `skiff agent`, for /flagz. Values that
// may contain a credential are redacted.
std::map<std::string, std::string> public_flag_values(ServerOptions options, bool agent);

// Whether `skiff agent` has the flag `name`, and accepts `component` in --disable.
bool is_agent_flag(std::string_view name);
bool is_agent_component(std::string_view component);

}  // namespace skiff::app
