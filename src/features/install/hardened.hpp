// The hardened installation: the usual service runs an agent, and a second one runs the control
// plane without root. Root never acts on what is in the control plane's data directory. See
// docs/internals/installation.md. All functions block.
#pragma once

#include <string>

#include "skiff/api/value.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::install {

inline constexpr const char* kControlPlaneConfig = "/etc/skiff-control-plane.yaml";
// systemd makes this a link to kControlPlaneStorage.
inline constexpr const char* kControlPlaneDataDir = "/var/lib/skiff-control-plane";
inline constexpr const char* kControlPlaneStorage = "/var/lib/private/skiff-control-plane";

// Mappings of flag names to values.
struct HardenedSettings {
  api::Value control_plane = api::Value::object();
  api::Value agent = api::Value::object();
};

// Divides the settings that were given for a server, and adds the defaults that `saved` lacks.
// `node_name` applies unless a setting names the node. Fails with bad_request for settings that
// contradict the mode. Pure.
Result<HardenedSettings> divide_settings(const api::Value& given, const HardenedSettings& saved,
                                         const std::string& node_name);
// Fails with bad_request if the two would not work together, or would not encrypt Secrets.
Result<void> check_hardened_options(const server::ServerOptions& control_plane,
                                    const std::string& agent_name);

// Writes cmdutil::kHardenedKubeconfig.
Result<void> write_admin_kubeconfig(const daemon::NodeOptions& control_plane);
// Returns a short-lived join token for the agent. The control plane must be ready.
Result<std::string> create_agent_token();

bool has_control_plane_data();
// The control plane must be stopped.
Result<void> remove_control_plane_data();

}  // namespace skiff::install
