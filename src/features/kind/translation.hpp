// The state that the parts of a translation share.
#pragma once

#include <map>
#include <string>

#include "findings.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/features/localcluster/local_cluster.hpp"

namespace skiff::kind {

struct Translation {
  api::Release release = api::kDefaultRelease;
  localcluster::LocalClusterSettings settings;  // without server_flags
  std::map<std::string, std::string> flags;     // of all servers and agents, by name
  api::GateSettings gates;                      // of all components, since they are one program
  Findings findings;

  // Adds an element to a flag that takes a list.
  void append_flag(const std::string& name, std::string_view element);
  // `setting` names where they are in the configuration.
  void add_gate(std::string_view setting, const std::string& name, bool enabled);
  // Removes and adds the gates of the argument feature-gates.
  void take_gates(std::string_view setting, api::Value& arguments);
};

// Whether `path` is `directory` or is below it. Both are normal paths.
bool is_within(std::string_view path, std::string_view directory);

// The path on the host of the `path` of a node. Unset if none of its mounts provides it.
std::optional<std::string> path_on_host(const localcluster::NodeSettings& node,
                                        const std::string& path);

}  // namespace skiff::kind
