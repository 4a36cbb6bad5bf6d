// The kubelet plugin watcher. Plugins register through a socket in ROOT/plugins_registry that
// serves pluginregistration.Registration. CSI drivers do so through node-driver-registrar.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::kubelet {

struct Plugin {
  std::string type;  // "CSIPlugin", "DRAPlugin", "DevicePlugin"
  std::string name;
  std::string endpoint;  // the socket of its service
  std::vector<std::string> versions;
};

class PluginWatcher {
 public:
  struct Handler {
    std::function<Task<Result<void>>(Plugin plugin)> added;  // errors go to the plugin
    std::function<Task<void>(Plugin plugin)> removed;        // may be empty
  };
  // `handlers` by Plugin::type.
  PluginWatcher(Env env, std::string directory, std::map<std::string, Handler> handlers)
      : env_(env), directory_(std::move(directory)), handlers_(std::move(handlers)) {}

  // Watches the directory until cancelled.
  Task<void> run();

 private:
  struct PluginEntry {
    std::string identity;  // identifies the socket, which a restarted plugin recreates
    Plugin plugin;
    bool registered = false;
    TimePoint retry_at{};          // when to retry, if it is not registered
    Backoff backoff{500ms, 2min};  // while it does not answer: the socket may be a leftover
  };
  // Returns the earliest PluginEntry::retry_at.
  Task<TimePoint> reconcile();
  Task<Result<void>> register_plugin(std::string socket, PluginEntry* known);

  Env env_;
  std::string directory_;
  std::map<std::string, Handler> handlers_;
  std::map<std::string, PluginEntry> known_;  // by socket
};

}  // namespace skiff::kubelet
