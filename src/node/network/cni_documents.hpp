// CNI network configurations, plugin inputs and results. Pure functions.
#pragma once

#include <string>
#include <string_view>

#include "skiff/node/network/pod_network.hpp"

namespace skiff::network::cni {

using api::Value;

// Parses a plugin list or a single plugin's configuration into {cniVersion, name, plugins}. Fails
// with invalid if a name is missing or a plugin's type is a path.
Result<Value> parse_config(std::string_view text);

// The type of the plugin that provides the built-in network, and the name of its program.
inline constexpr const char* kBuiltinType = "skiff";
// Whether a parsed configuration has that plugin, or Multus, which delegates to the next one.
bool uses_builtin_plugin(const Value& config);

// CNI_ARGS.
std::string arguments(const Sandbox& sandbox);
// Returns the pod's capability arguments, by capability name.
Value capabilities(const Sandbox& sandbox, bool host_ports);
// The standard input of one of the plugins of `config`. `previous`: a result, or null.
Value request(const Value& config, const Value& plugin, const Value& capabilities,
              const Value& previous);

// The first address of each family that a result gives to eth0; invalid when there is none.
Result<PodAddress> address_of(const Value& result, bool v6_first);
// Extracts a failed plugin's error message from its standard output and standard error.
std::string error_message(std::string_view output, std::string_view errors);

}  // namespace skiff::network::cni
