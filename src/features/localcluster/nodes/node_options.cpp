#include "nodes/node_options.hpp"

#include "network/loopback_network.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/local_addresses.hpp"

namespace skiff::localcluster {
namespace {

// The last value counts, as on the Node.
std::optional<std::string> own_label(const agent::WorkerOptions& options, std::string_view key) {
  std::optional<std::string> found;
  for (const daemon::KeyValue& label : options.labels) {
    if (label.key == key) found = label.value;
  }
  return found;
}

}  // namespace

void set_node_options(agent::WorkerOptions& options) {
  if (!own_label(options, wellknown::kLocalCluster)) return;
  kubelet::Options& kubelet = options.kubelet;
  kubelet.shares_host = true;
  kubelet.shares_imported_images = true;
  kubelet.shares_storage = true;
  kubelet.registers_after_deletion = true;
  kubelet.always_keep_last_image = true;
  if (own_label(options, wellknown::kLoopbackAddress).value_or("").empty()) return;
  options.wrap_pod_network = make_loopback_network;
}

void set_server_options(server::ServerOptions& options) {
  if (!own_label(options.worker, wellknown::kLocalCluster)) return;
  options.controllers.disabled.insert("service-lb");  // the supervisor takes its place
  options.controllers.shared_storage_label = wellknown::kLocalCluster;
  options.state_is_disposable = true;
  options.runs_pods_without_api = false;  // the exit tells `skiff up` of a failure
}

}  // namespace skiff::localcluster
