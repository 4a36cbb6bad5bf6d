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

#include "devices/cdi.hpp"
#include "devices/device_health.hpp"
#include "plugin_watcher.hpp"
#include "skiff/client/client.hpp"
#include "skiff/kubelet/kubelet.hpp"

namespace skiff::kubelet {

using api::ObjectPtr;
using api::Value;

class ResourceClaims {
 public:
  ResourceClaims(Env env, client::Client& client, const Options& options);

  // Drivers come and go.
  Task<Result<void>> add(Plugin driver);
  void remove(const Plugin& driver);
  // Deletes the ResourceSlices that are there before any driver has registered: pods must not be
  // sent here for them. Drivers write them again.
  Task<void> start();
  // The same for drivers that are away for long. Until cancelled.
  Task<void> run();
  Task<void> stop() { return health_.stop(); }

  // Before anything of the pod starts. Says why it cannot; done before, it costs nothing.
  Task<Result<void>> prepare(ObjectPtr pod);
  // What a container is given of the pod's claims.
  Task<Result<DeviceEdits>> edits(ObjectPtr pod, std::string container);
  // After all of the pod has ended. Until it succeeds others may not have the devices.
  Task<Result<void>> unprepare(std::string uid);
  // Whether anything is prepared for the pod, and all pods for which that is so (their uids).
  bool holds(const std::string& uid) const;
  // How the container's devices fare: allocatedResourcesStatus of its status.
  Value health(const api::Object& pod, const Value& container) const;
  // Called with the uid of a pod for which that has changed.
  void on_health(std::function<void(const std::string&)> callback);
  std::set<std::string> pods() const;

 private:
  struct Device {
    std::vector<std::string> requests;  // none: all of the claim
    std::vector<std::string> cdi;
    std::string name;  // "pool/name"
  };
  struct Claim {
    std::string ns;
    std::string name;
    std::set<std::string> pods;  // uids
    bool prepared = false;
    std::map<std::string, std::vector<Device>> devices;  // by driver
  };
  struct Endpoint {
    std::string socket;
    std::string service;  // "k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin"
  };
  class Turn;  // one at a time for a claim

  // What belongs to a request of the pod's claim, with the drivers' names; "": to all of them.
  // Nothing while the claim is not prepared.
  std::optional<std::vector<std::pair<std::string, const Device*>>> given(
      const api::Object& pod, const std::string& claim, const std::string& request) const;

  Result<Endpoint> endpoint_of(const std::string& driver) const;
  Task<Result<ObjectPtr>> read_claim(ObjectPtr pod, Value entry) const;
  Task<Result<void>> call(std::string driver, std::string method, std::vector<std::string> claims);
  Result<void> note_devices(const std::string& driver, const std::string& claim,
                            const std::string& answer);
  Task<Turn> take_turn(std::vector<std::string> claims);
  Task<Result<void>> delete_slices(std::string driver);
  Task<bool> answers(std::string driver) const;
  void read_checkpoint();
  void write_checkpoint() const;

  Env env_;
  client::Client& client_;
  const Options& options_;
  std::map<std::string, std::vector<Endpoint>> drivers_;  // the latest last
  std::map<std::string, TimePoint> away_;                 // since when, and not dealt with yet
  std::map<std::string, Claim> claims_;                   // by uid
  std::set<std::string> busy_;                            // claims that a driver is asked about
  Signal done_;
  DeviceHealth health_;
  bool started_ = false;
};

}  // namespace skiff::kubelet
