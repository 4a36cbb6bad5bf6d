// The Container Device Interface (CDI): files in /etc/cdi and /var/run/cdi specify what a container
// needs to use a device, named "vendor.com/class=name". Source:
// cncf-tags/container-device-interface, SPEC.md.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/record.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

// The changes that a device makes to a container's configuration.
struct DeviceEdits {
  std::vector<std::pair<std::string, std::string>> env;
  std::map<std::string, std::string> default_env;  // a device plugin's, which the pod's overrides
  std::vector<runtime::Mount> mounts;
  std::vector<runtime::Device> devices;
  std::vector<runtime::Hook> hooks;
  std::map<std::string, std::string> annotations;
  std::vector<std::int64_t> groups;      // supplemental
  std::vector<std::string> cdi_devices;  // as in runtime::ContainerConfig

  void apply(runtime::ContainerConfig& config) const;
};

struct CdiDeviceNode : runtime::Device {
  void json_fields(api::JsonFields& f) {
    f("path", container_path);
    f("hostPath", host_path);
    f("permissions", permissions);
  }
};

struct CdiMount : runtime::Mount {
  std::vector<std::string> options;

  void json_fields(api::JsonFields& f) {
    f("hostPath", host_path);
    f("containerPath", container_path);
    f("options", options);
  }
};

struct CdiEdits {
  std::vector<std::string> env;  // "NAME=value"
  std::vector<CdiDeviceNode> device_nodes;
  std::vector<CdiMount> mounts;
  std::vector<std::int64_t> additional_gids;
  std::vector<runtime::Hook> hooks;

  void json_fields(api::JsonFields& f) {
    f("env", env);
    f("deviceNodes", device_nodes);
    f("mounts", mounts);
    f("additionalGids", additional_gids);
    f("hooks", hooks);
  }
};

struct CdiDevice {
  std::string name;
  CdiEdits edits;

  void json_fields(api::JsonFields& f) {
    f("name", name);
    f("containerEdits", edits);
  }
};

struct CdiSpec {
  std::string kind;
  std::vector<CdiDevice> devices;
  CdiEdits edits;  // for each of the devices

  void json_fields(api::JsonFields& f) {
    f("kind", kind);
    f("devices", devices);
    f("containerEdits", edits);
  }
};

// Adds the device's edits from `documents` (CDI specs). Skips duplicate nodes, mounts and hooks.
// Fails with not_found for an unknown device.
Result<void> add_cdi_device(const std::vector<CdiSpec>& documents, const std::string& name,
                            DeviceEdits& edits);

// The specifications in these directories, those of later ones first. Blocking.
std::vector<CdiSpec> read_cdi_directories(const std::vector<std::string>& directories = {
                                              "/etc/cdi", "/var/run/cdi"});

}  // namespace skiff::kubelet
