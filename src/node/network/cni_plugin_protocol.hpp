// Messages between the CNI plugin and the node's process: one JSON document in each direction. The
// reply is a CNI result, a CNI error, or null.
#pragma once

#include <string>

#include "cni_documents.hpp"

namespace skiff::network::cni {

inline constexpr std::size_t kMaxMessageBytes = 1U << 20U;

// The members of its configuration that the built-in plugin uses. A runtime adds all but `socket`.
struct BuiltinConfig {
  std::string socket, cni_version;
  BandwidthLimits bandwidth;

  void json_fields(api::JsonFields& f) {
    f("socket", socket);
    if (!f.reading()) return;
    f("cniVersion", cni_version);
    f.object("runtimeConfig")("bandwidth", bandwidth);
  }
};

struct PluginRequest {
  std::string command, container_id, netns, ifname, cni_version;
  BandwidthLimits bandwidth;

  void json_fields(api::JsonFields& f) {
    f("command", command);
    f("containerID", container_id);
    f("netns", netns);
    f("ifname", ifname);
    f("cniVersion", cni_version);
    f("bandwidth", bandwidth);
  }
};

// CNI specification 1.0.0, section 5.
enum class ErrorCode : std::uint8_t {
  incompatible_version = 1,
  unknown_container = 3,
  invalid_variables = 4,
  invalid_config = 7,
  try_again = 11,
};

inline api::Value error_reply(ErrorCode code, const std::string& message) {
  return api::encode_record(PluginError{static_cast<int>(code), message});
}

}  // namespace skiff::network::cni
