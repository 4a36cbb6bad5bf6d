// The Container Device Interface (CDI): files in /etc/cdi and /var/run/cdi specify what a container
// needs to use a device, named "vendor.com/class=name". Source:
// cncf-tags/container-device-interface, SPEC.md.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

// The changes that a device makes to a container's configuration.
struct DeviceEdits {
  std::vector<std::pair<std::string, std::string>> env;
  std::vector<runtime::Mount> mounts;
  std::vector<runtime::Device> devices;
  std::map<std::string, std::string> annotations;
  std::vector<std::int64_t> groups;      // supplemental
  std::vector<std::string> cdi_devices;  // as in runtime::ContainerConfig

  void apply(runtime::ContainerConfig& config) const;
};

// Adds the device's edits from `documents` (CDI specs). Skips duplicate nodes and mounts. Fails
// with not_found for an unknown device.
Result<void> add_cdi_device(const std::vector<api::Value>& documents, const std::string& name,
                            DeviceEdits& edits);

// The specifications in these directories, those of later ones first. Blocking.
std::vector<api::Value> read_cdi_directories(const std::vector<std::string>& directories = {
                                                 "/etc/cdi", "/var/run/cdi"});

}  // namespace skiff::kubelet
