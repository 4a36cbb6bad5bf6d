// Converts between the Runtime's types and the CRI's messages. Pure.
#pragma once

#include "remote/client.hpp"
#include "skiff/node/runtime/remote.hpp"

namespace skiff::runtime::remote {

// Sandboxes and containers have this label, with the node's cgroup_name().
inline constexpr const char* kOwnerLabel = "skiff.io/node-instance";

enum class CgroupDriver : std::uint8_t { cgroupfs, systemd };
// A sandbox keeps the driver that it was created with, also if the runtime's configuration changes.
void set_cgroup_driver(SandboxConfig& config, CgroupDriver driver);
CgroupDriver cgroup_driver_of(const SandboxConfig& config);

std::string encode_sandbox(const SandboxConfig& config, const RemoteOptions& options);
// Fails with invalid if the runtime would ignore a part of the configuration.
Result<void> check_supported(const ContainerConfig& config, const SandboxConfig& pod,
                             const RuntimeInfo& runtime);
// The mounts' sub paths must be resolved.
std::string encode_container(const ContainerConfig& config, const SandboxStatus& sandbox,
                             const RemoteOptions& options, const StringMap& unified);
// `unified` has values for files of cgroup v2.
std::string encode_resources(const Resources& resources, const StringMap& unified = {});

// From a PodSandboxStatus and a ContainerStatus. A container's configuration has only what the
// kubelet reads back: no command, environment, mounts or security context.
SandboxStatus decode_sandbox(const Reply& status);
ContainerStatus decode_container(const Reply& status);
ContainerState container_state(std::uint64_t number);
inline constexpr std::uint64_t kUnknownState = 3;
// Updates `info` from a StatusResponse.
void decode_runtime_status(const Reply& response, RuntimeInfo& info);
Usage decode_usage(const Reply& container_stats, WallTime now);

}  // namespace skiff::runtime::remote
