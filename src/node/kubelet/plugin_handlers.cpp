#include "plugin_handlers.hpp"

namespace skiff::kubelet {

std::map<std::string, PluginWatcher::Handler> plugin_handlers(CsiDrivers* drivers,
                                                              DraManager* claims,
                                                              DeviceManager* manager) {
  PluginWatcher::Handler storage;
  storage.added = [drivers](Plugin p) { return drivers->add(std::move(p)); };
  storage.removed = [drivers](Plugin p) -> Task<void> {
    const Result<void> done = co_await drivers->remove(p.name);
    if (!done)
      log::warn("kubelet", "failed to remove driver from CSINode", {{"error", done.error()}});
  };
  PluginWatcher::Handler devices;
  devices.added = [claims](Plugin p) { return claims->add(std::move(p)); };
  devices.removed = [claims](Plugin p) -> Task<void> {
    claims->remove(p);
    co_return;
  };
  const PluginWatcher::Handler device_plugins{std::bind_front(&DeviceManager::add, manager)};
  return {{"CSIPlugin", storage}, {"DRAPlugin", devices}, {"DevicePlugin", device_plugins}};
}

}  // namespace skiff::kubelet
