// The registry container that scripts for kind start, and which kind's nodes and pods reach by its
// name. A node's mirror of kKindRegistry records the port of the host that leads to it.
#pragma once

#include <cstdint>
#include <optional>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::localcluster {

inline constexpr const char* kKindRegistryName = "kind-registry";
inline constexpr std::uint16_t kKindRegistryPort = 5000;
inline constexpr const char* kKindRegistry = "kind-registry:5000";
inline constexpr std::string_view kPublishedEndpointPrefix = "http://localhost:";

inline std::optional<std::uint16_t> kind_registry_host_port(const LocalClusterSettings& settings) {
  const api::Value& endpoints =
      settings.of_node(1).registries["mirrors"][kKindRegistry]["endpoint"];
  const std::string_view url = endpoints[std::size_t{0}].as_string();
  if (!url.starts_with(kPublishedEndpointPrefix)) return std::nullopt;
  return parse_integer<std::uint16_t>(url.substr(kPublishedEndpointPrefix.size()));
}

}  // namespace skiff::localcluster
