// Messages between the CNI plugin and the node's process: one JSON document in each direction. The
// reply is a CNI result, a CNI error, or null.
#pragma once

#include <string>

#include "skiff/api/record.hpp"

namespace skiff::network::cni {

inline constexpr std::size_t kMaxMessageBytes = 1U << 20U;

struct PluginRequest {
  std::string command, container_id, netns, ifname, cni_version;
  api::Value bandwidth;  // the capability argument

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
  return api::Value::object({{"code", static_cast<int>(code)}, {"msg", message}});
}

}  // namespace skiff::network::cni
