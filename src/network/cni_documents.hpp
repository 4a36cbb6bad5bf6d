// CNI network configurations, plugin inputs and results. Pure functions.
#pragma once

#include <string>
#include <string_view>

#include "skiff/network/pod_network.hpp"

namespace skiff::network::cni {

using api::Value;

// A file with a list of plug-ins, or with a single one, as {cniVersion, name, plugins}. invalid
// when a name is missing, or a plug-in's type is a path.
Result<Value> parse_config(std::string_view text);

// CNI_ARGS.
std::string arguments(const Sandbox& sandbox);
// What plug-ins may ask to be told of the pod, by the name of the capability.
Value capabilities(const Sandbox& sandbox, bool host_ports);
// The standard input of one of the plug-ins of `config`. `previous`: a result, or null.
Value request(const Value& config, const Value& plugin, const Value& capabilities,
              const Value& previous);

// The first address of each family that a result gives to eth0; invalid when there is none.
Result<PodAddress> address_of(const Value& result, bool v6_first);
// Why a plug-in has failed, from its standard output and standard error.
std::string complaint(std::string_view output, std::string_view errors);

}  // namespace skiff::network::cni
