// Node registration, status updates and the heartbeat Lease.
#pragma once

#include <map>
#include <set>
#include <string>

#include "common/api_types.hpp"
#include "devices/device_plugins.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/views/coordination.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "volumes/lost_volumes.hpp"

namespace skiff::kubelet {

// Parses "KEY=VALUE:EFFECT" or "KEY:EFFECT".
Document<corev1::Taint> parse_taint(const std::string& text);

class NodeReporter {
 public:
  NodeReporter(Env env, client::Client& client, runtime::Runtime& runtime,
               runtime::ImageService& images, client::EventRecorder& events,
               const Options& options);

  // Creates or updates the Node, retrying until it succeeds. Omits conditions while the network is
  // not ready; call report() next.
  Task<void> register_node();
  // Writes the status if it changed. Retries until it succeeds.
  Task<void> report();
  // Makes one brief attempt to write the status and leaves retries to run(). For callers that must
  // work on a full disk or without the API server.
  Task<void> try_report();
  // Every 10 s, renews the Lease (KEP-589) and writes the status if it differs from the Node's.
  // Registers the Node again if a restore has removed or reverted it, and then calls
  // `on_registered`. After a restore, also names the lost claims. Runs until cancelled.
  Task<void> run(std::function<void()> on_registered);
  // Whether run() has last found the Node missing, and will not register it again.
  bool is_deleted() const noexcept { return deleted_; }
  // Records an Event about the Node.
  void event(std::string_view type, std::string_view reason, std::string message);
  // Names the two machines if another one has lately renewed this node's Lease too, or returns "".
  std::string duplicate_machines() const;
  // allocatable as text, for the downward API.
  const std::map<std::string, std::string>& allocatable() const noexcept { return allocatable_; }
  // Sets the kubelet's part of the Ready condition: false while the pod network is not ready, and
  // during a shutdown. `message` gives the cause.
  void set_ready(bool ready, std::string message);
  // The node is NotReady unless `message` is "". Returns the previous one.
  std::string exchange_disk_failure(std::string message) {
    return std::exchange(disk_failure_, std::move(message));
  }
  // Read at each report; outlives this.
  void set_pressures(const std::set<std::string>* pressures) { pressures_ = pressures; }
  // Status from other components, fetched for each report.
  struct Extras {
    std::map<std::string, DeviceManager::Count> devices;  // by resource
    std::vector<std::string> volumes_in_use;
    bool reset_extended_resources = false;  // at the first report
    std::string network_problem;            // makes the node NotReady unless it is ""
  };
  void set_extras(std::function<Extras()> read) { read_extras_ = std::move(read); }

 private:
  Task<void> send_heartbeats(std::function<void()> on_registered);
  Task<Document<corev1::NodeStatus>> make_status(corev1::NodeStatus before);
  void add_conditions(corev1::NodeStatus before, api::Editor<corev1::NodeStatus> status) const;
  void add_extras(corev1::NodeStatus before, api::Editor<corev1::NodeStatus> status);
  void add_node_info(api::Editor<corev1::NodeStatus> status) const;
  // The Node with this kubelet's labels and annotations.
  Document<corev1::Node> make_node() const;
  Task<Result<void>> write_status();
  bool is_current(corev1::Node node, corev1::NodeStatus status) const;
  void record_changes(corev1::NodeStatus before, corev1::NodeStatus after);
  void record_state(const std::string& reason);
  Task<Result<void>> reconcile(Ptr<corev1::Node> node);
  Task<Result<void>> renew_lease();
  void note_lease_writer(api::coordinationv1::Lease lease);
  Task<bool> needs_registration(Result<Ptr<corev1::Node>> node);

  Env env_;
  client::Resource<corev1::Node> nodes_;
  client::Resource<api::coordinationv1::Lease> leases_;
  runtime::Runtime& runtime_;
  runtime::ImageService& images_;
  client::EventRecorder& events_;
  const Options& options_;
  LostClaimReporter lost_claims_;
  const api::NamespacedName key_{"", options_.node_name};
  Mutex status_mutex_{env_.executor};  // an older status must not overwrite a newer one
  const Document<corev1::NodeSystemInfo> machine_;  // without the versions, which can change
  std::map<std::string, std::string> capacity_;
  std::map<std::string, std::string> allocatable_;
  std::function<Extras()> read_extras_;
  bool reported_ = false;
  bool unschedulable_ = false;
  std::string uid_;
  bool ready_ = true;
  std::string disk_failure_;
  std::string not_ready_message_;
  const std::set<std::string>* pressures_ = nullptr;
  Ptr<api::coordinationv1::Lease> lease_;  // as last written; null if unknown
  std::int64_t node_revision_ = 0;         // of the Node as last read
  std::int64_t existed_at_ = 0;  // a recent revision at which it existed; 0 once it is deleted
  bool deleted_ = false;
  struct ForeignRenewal {
    std::string machine, renew_time;
    TimePoint expires = TimePoint::min();
    bool repeated = false;
  };
  ForeignRenewal foreign_;    // the latest one
  std::string machine_name_;  // tells this machine from a copy of its disk
  // The resourceVersion after the last write of the status, and a hash of what was sent.
  std::pair<std::string, std::size_t> last_write_;
};

}  // namespace skiff::kubelet
