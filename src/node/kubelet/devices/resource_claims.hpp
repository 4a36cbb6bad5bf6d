// The kubelet's Dynamic Resource Allocation (DRA) manager (KEP-4381). Drivers prepare a
// ResourceClaim before the pod starts, and unprepare it after its last pod has ended.
//
// A driver registers like a CSI driver (plugin_watcher.hpp) and implements v1.DRAPlugin or
// v1beta1.DRAPlugin. Preparing yields CDI device names.
//
//   ROOT/dra_manager_state    prepared claims and their pods, kept across restarts
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "common/plugin_watcher.hpp"
#include "devices/cdi.hpp"
#include "devices/device_health.hpp"
#include "skiff/api/client/client.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

class DraManager {
 public:
  DraManager(Env env, client::Client& client, const Options& options);

  // Driver registration and deregistration.
  Task<Result<void>> add(Plugin driver);
  void remove(const Plugin& driver);
  // Deletes stale ResourceSlices before any driver registers, so that no pods are scheduled for
  // them. Drivers recreate them.
  Task<void> start();
  // Deletes the ResourceSlices of drivers that stay disconnected. Runs until cancelled.
  Task<void> run();
  Task<void> stop() { return health_.stop(); }

  // Prepares the pod's claims. Call before starting the pod; a no-op if already prepared.
  Task<Result<void>> prepare(PodPtr pod);
  // Returns a container's device edits from the pod's claims.
  Task<Result<DeviceEdits>> edits(PodPtr pod, std::string container);
  // Call after the pod has terminated. Other pods must not get the devices until this succeeds.
  Task<Result<void>> unprepare(std::string uid);
  // Whether the pod has claims to unprepare, including partly prepared ones.
  bool has_prepared_claims(const std::string& uid) const;
  // The UIDs of all such pods.
  std::set<std::string> pods() const;
  // Returns allocatedResourcesStatus (device health) by name, for the regular containers with one.
  std::map<std::string, Value> health(corev1::Pod pod) const;
  // Called with the uid of a pod whose device health may have changed.
  void on_health_change(std::function<void(const std::string&)> callback);
  struct AssignedDevice {
    std::string driver;
    std::string name;  // "pool/device"
    std::vector<std::string> cdi;
  };
  // Returns the container's prepared devices by claim name.
  std::map<std::string, std::vector<AssignedDevice>> assigned(corev1::Pod pod,
                                                              corev1::Container container) const;
  void write_checkpoint() const;  // blocks briefly

 private:
  struct Device {
    std::vector<std::string> requests;  // none: all of the claim
    std::vector<std::string> cdi;
    std::string name;  // "pool/name"

    void json_fields(api::JsonFields& f) {
      f("device", name);
      f("requests", requests);
      f("cdi", cdi);
    }
  };
  struct Claim {
    std::string uid;
    std::string ns;
    std::string name;
    std::set<std::string> pods;  // uids
    bool prepared = false;       // not saved: a reboot undoes what drivers did
    std::map<std::string, std::vector<Device>> devices;  // by driver

    void json_fields(api::JsonFields& f) {
      f("uid", uid);
      f("namespace", ns);
      f("name", name);
      f("pods", pods);
      f("drivers", devices);
    }
  };
  struct Endpoint {
    std::string socket;
    std::string service;  // "k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin"
  };

  // The pod's prepared claims, by name. The pointers are valid until the next co_await.
  std::map<std::string, const Claim*> prepared_claims(corev1::Pod pod) const;
  // Returns the devices for one request of a claim ("" for all).
  static std::vector<AssignedDevice> devices_of(const Claim& claim, const std::string& request);

  Result<Endpoint> endpoint_of(const std::string& driver) const;
  Task<Result<Ptr<api::resourcev1::ResourceClaim>>> read_claim(PodPtr pod, std::string name) const;
  Task<Result<void>> call(std::string driver, std::string method, std::vector<std::string> claims);
  Task<Result<void>> delete_slices(std::string driver);
  Task<std::optional<Endpoint>> listening_endpoint(std::string driver) const;

  Env env_;
  client::Client& client_;
  const Options& options_;
  std::map<std::string, std::vector<Endpoint>> drivers_;  // the latest last
  // For drivers whose ResourceSlices have not been deleted yet.
  std::map<std::string, TimePoint> disconnected_since_;
  std::map<std::string, Claim> claims_;  // by uid
  KeyedMutex busy_{env_.executor};       // claims with a driver call in progress
  DeviceHealth health_;
  bool stale_slices_deleted_ = false;
};

}  // namespace skiff::kubelet
