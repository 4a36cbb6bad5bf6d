// Passes the plugins that register with the kubelet to the components that use them.
#pragma once

#include "common/plugin_watcher.hpp"
#include "devices/device_plugins.hpp"
#include "devices/resource_claims.hpp"
#include "volumes/csi_volumes.hpp"

namespace skiff::kubelet {

// By the type of plugin. The arguments outlive the handlers.
std::map<std::string, PluginWatcher::Handler> plugin_handlers(CsiDrivers* drivers,
                                                              DraManager* claims,
                                                              DeviceManager* manager);

}  // namespace skiff::kubelet
