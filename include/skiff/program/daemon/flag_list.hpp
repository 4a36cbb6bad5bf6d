// The flags of `skiff server` as data, for commands that start servers and agents.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/daemon/options.hpp"

namespace skiff::daemon {

// Adds all flags of `skiff server` or `skiff agent`.
void add_role_flags(cmdutil::Flags& flags, ServerOptions& options, bool agent);

// The flags that `args` set, directly or through --config. Values are not validated beyond their
// type; parse_server_options() does that.
Result<std::vector<cmdutil::Flags::Setting>> list_server_flags(std::span<const std::string> args);

// The value in `options` of every flag of `skiff server` or `skiff agent`, for /flagz. Values that
// may contain a credential are redacted.
std::map<std::string, std::string> public_flag_values(ServerOptions options, bool agent);

// The value in `options` of the server flag `name`, with the elements of a list joined by commas.
// Returns "" if there is no such flag, so one feature can read another's without depending on it.
std::string server_flag_value(ServerOptions options, std::string_view name);

// The components that `features` add to --disable of `skiff server` or `skiff agent`.
std::vector<Feature::Component> feature_components(const Features& features, bool agent);

// Whether `skiff agent` has the flag `name`, and accepts `component` in --disable.
bool is_agent_flag(std::string_view name);
bool is_agent_component(std::string_view component);

}  // namespace skiff::daemon
