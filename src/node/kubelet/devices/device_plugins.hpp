// The device plugin manager, for GPUs, NICs and similar devices ("Device Plugins" in the Kubernetes
// documentation; device plugin API v1beta1).
//
// A plugin registers at ROOT/device-plugins/kubelet.sock and then streams its device list. The
// devices become extended resources of the node. A container that requests some is allocated
// specific devices, with the settings that the plugin returns for them.
//
//   ROOT/device-plugins/kubelet_internal_checkpoint    allocations, kept across restarts
//   ROOT/device-plugins/resources                      the resources that plugins have provided
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>

#include "common/api_types.hpp"
#include "common/plugin_watcher.hpp"
#include "devices/cdi.hpp"
#include "skiff/api/record.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

class DeviceManager {
 public:
  DeviceManager(Env env, const Options& options);

  // Deletes all sockets in the directory and opens its own. Plugins watch either the kubelet's
  // socket or theirs, and register again.
  Result<void> start();
  // The last step of start(), which may be repeated if it has failed.
  Result<void> listen();
  Task<void> stop();
  // Connects to a plugin, which may also come from the plugin watcher. Its name is its resource.
  Task<Result<void>> add(Plugin plugin);
  // Called when counts() has changed.
  void on_change(std::function<void()> callback) { changed_ = std::move(callback); }

  struct Count {
    std::int64_t capacity = 0;
    std::int64_t healthy = 0;
  };
  std::map<std::string, Count> counts() const;  // by resource, "example.com/gpu"

  // Whether start() found no records, so that any extended resource may have been a plugin's.
  bool is_first_start() const noexcept { return first_start_; }
  // Allocates devices to the container and returns their edits. A restarted container gets the same
  // devices.
  Task<Result<DeviceEdits>> allocate(PodPtr pod, std::string container);
  void release(const std::string& uid);
  // The UIDs of the pods that have devices.
  std::set<std::string> pods() const;
  // Returns the container's allocatedResourcesStatus (device health).
  Value health(const std::string& uid, const std::string& container) const;
  // Device IDs by resource: those of one container, and all healthy ones.
  using DeviceIds = std::map<std::string, std::vector<std::string>>;
  DeviceIds assigned(const std::string& uid, const std::string& container) const;
  DeviceIds allocatable() const;
  // These block briefly.
  void write_checkpoint() const;
  void write_resources() const;

 private:
  struct PluginResource {
    std::string socket;
    bool pre_start = false;
    bool has_preference = false;
    std::uint64_t registration = 0;       // a newer registration replaces an older one
    std::map<std::string, bool> devices;  // id -> healthy
  };
  struct DeviceAllocation {
    std::string uid;
    std::string container;
    std::string resource;
    std::vector<std::string> ids;
    std::string reply;      // the plugin's ContainerAllocateResponse
    bool complete = false;  // the plugin has replied
    bool reusable = false;  // an init container's, so later containers may reuse it

    void json_fields(api::JsonFields& f) {
      f("podUID", uid);
      f("containerName", container);
      f("resourceName", resource);
      f("deviceIDs", ids);
      f("allocResp", api::Base64{reply});
      f("reusable", reusable);
    }
  };

  Task<Result<std::string>> on_register(std::string request);
  Task<void> list_and_watch(std::string name, std::uint64_t registration);
  Task<Result<void>> allocate_resource(PodPtr pod, std::string container, std::string resource,
                                       std::int64_t count);
  Task<Result<std::vector<std::string>>> choose_devices(std::string uid, std::string resource,
                                                        std::size_t count);
  void set_devices(const std::string& resource, std::map<std::string, bool> devices);
  DeviceAllocation* find(const std::string& uid, const std::string& container,
                         const std::string& resource);

  Env env_;
  std::string directory_;
  std::function<void()> changed_;
  std::map<std::string, PluginResource> resources_;
  std::vector<DeviceAllocation> allocations_;
  std::uint64_t registrations_ = 0;
  bool first_start_ = false;
  Mutex choosing_{env_.executor};  // until the chosen devices are reserved
  grpc::Server server_;
  TaskGroup tasks_;
};

}  // namespace skiff::kubelet
