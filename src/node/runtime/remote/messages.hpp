// Converts between the Runtime's types and the CRI's messages.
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

v1::PodSandboxConfig encode_sandbox(const SandboxConfig& config, const RemoteOptions& options);
// Fails with invalid if the runtime would ignore a part of the configuration.
Result<void> check_supported(const ContainerConfig& config, const SandboxConfig& pod,
                             const RuntimeInfo& runtime);
// The mounts' sub paths must be resolved.
v1::ContainerConfig encode_container(const ContainerConfig& config, const SandboxStatus& sandbox,
                                     const RemoteOptions& options, const StringMap& unified);
// `unified` has values for files of cgroup v2.
v1::LinuxResources encode_resources(const Resources& resources, const StringMap& unified = {});

// A container's configuration has only what the kubelet reads back: no command, environment, mounts
// or security context. A configuration that cannot be read is logged and left empty.
SandboxStatus decode_sandbox(v1::PodSandboxStatus status);
ContainerStatus decode_container(v1::ContainerStatus status);
ContainerState container_state(v1::State state);
void decode_runtime_status(const v1::StatusResponse& response, RuntimeInfo& info);
// `stats` must have `cpu`.
Usage decode_usage(const v1::ContainerStats& stats, WallTime now);

}  // namespace skiff::runtime::remote
