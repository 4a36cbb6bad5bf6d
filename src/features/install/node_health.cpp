#include "node_health.hpp"

#include <algorithm>

#include "hardened.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/features/diagnostics/measurement.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/node_checks.hpp"
#include "skiff/program/cmdutil/own_context.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/quoting.hpp"
#include "skiff/program/daemon/own_kubelet.hpp"

namespace skiff::install {
namespace {

using api::corev1::Node;
using api::corev1::Pod;

constexpr const char* kApiCheck = "api";
constexpr const char* kNodeCheck = "node";

void add_check(NodeHealth& health, const std::string& check, const Result<void>& outcome) {
  if (outcome) {
    health.passed.insert(check);
  } else {
    health.failed.emplace(check, cmdutil::one_line(outcome.error().message));
  }
}

// Returns whether the cluster's state can be read through this server.
Task<bool> check_api(Env env, std::string kubeconfig, NodeHealth* health) {
  const auto client = co_await cmdutil::make_client(
      env, {.context = cmdutil::own_context(kubeconfig), .kubeconfig = kubeconfig});
  if (!client) co_return false;
  const auto get = [&](const char* path) {
    return (*client)->request({.url = path, .timeout = 15s});
  };
  // The other checks of /readyz are about the disk and the other servers.
  const auto datastore = co_await get("/readyz?exclude=components");
  health->lacks_datastore = datastore && datastore->status != 200;
  if (health->lacks_datastore) co_return false;
  for (const char* path : {"/readyz/components", "/api/v1/namespaces/default"}) {
    const auto response = co_await get(path);
    if (response && response->status == 200) continue;
    const std::string cause = response ? response->body : response.error().message;
    add_check(*health, kApiCheck,
              unavailable(fmt::format("the API server fails {}: {:.200}", path, cause)));
    co_return false;
  }
  add_check(*health, kApiCheck, {});
  co_return true;
}

// No version runs pods on a machine that lacks memory, disk space or process IDs.
bool is_under_pressure(Node node) {
  return std::ranges::any_of(std::array{"MemoryPressure", "DiskPressure", "PIDPressure"},
                             [&](const char* type) { return api::is_condition_true(node, type); });
}

Task<void> run_test_pods(Env env, client::HttpClient* client, const daemon::NodeOptions* options,
                         Node node, NodeHealth* health) {
  const client::ClusterAccess access{
      .server = "https://" + join_host_port(options->local_address(), options->kubelet_port),
      .tls = co_await env.blocking->run(
          [&] { return daemon::own_kubelet_tls(client->access(), options->data_dir); })};
  client::HttpClient kubelet(env, access);
  const auto measurements = co_await diagnostics::measure_own_node(env, client, &kubelet, node);
  for (const diagnostics::Measurement& measured : measurements) {
    using enum diagnostics::Measurement::Outcome;
    if (measured.node_check.empty()) continue;
    if (measured.outcome == passed) add_check(*health, measured.node_check, {});
    if (measured.outcome == failed)
      add_check(*health, measured.node_check, unavailable(measured.what));
  }
}

// An error means that the cluster's state is not known, as when an agent's servers are away.
Task<Result<void>> check_node(Env env, const daemon::NodeOptions* options, NodeHealth* health) {
  SKIFF_CO_TRY(const auto client,
               co_await cmdutil::make_member_client(env, {.kubeconfig = options->kubeconfig()}));
  const std::string& name = options->node_name;
  SKIFF_CO_TRY(const auto node, co_await client::Resource<Node>(*client).get({"", name}));
  if (is_under_pressure(*node)) co_return Result<void>();
  const Result<void> ready = cmdutil::check_ready_condition(*node);
  add_check(*health, kNodeCheck, annotate(ready, "node " + name + " is not ready"));
  if (!ready) co_return Result<void>();
  SKIFF_CO_TRY(const auto pods, co_await client::Resource<Pod>(*client).list(
                                    "", {.field_selector = "spec.nodeName=" + name}));
  for (const auto& pod : pods.items) health->add_pod(*pod);
  co_await run_test_pods(env, client.get(), options, *node, health);
  // An agent of release 0.2.0 runs no test pods for its own credentials.
  if (!health->running_pods.empty() && !health->failed.contains(diagnostics::kContainersCheck))
    add_check(*health, diagnostics::kContainersCheck, {});
  co_return Result<void>();
}

// The other reasons, such as CrashLoopBackOff and ErrImagePull, are the application's or the
// registry's.
std::optional<std::string> failure_to_start(api::corev1::ContainerStatus status) {
  const std::string reason = status.state().waiting().reason();
  if (reason == "ContainerCreating" || reason == "CreateContainerError" ||
      reason == "RunContainerError") {
    return reason;
  }
  if (status.last_state().terminated().reason() == "StartError") return "StartError";
  return std::nullopt;
}

}  // namespace

void NodeHealth::add_pod(Pod pod) {
  if (pod.deleting()) return;
  for (const auto statuses :
       {pod.status().init_container_statuses(), pod.status().container_statuses()}) {
    for (const auto status : statuses) {
      if (status.state().has_running()) {
        running_pods.insert(pod.uid());
      } else if (const auto cause = failure_to_start(status)) {
        stuck_pods.emplace(pod.uid(), fmt::format("{}/{} has {}", pod.ns(), pod.name(), *cause));
      }
    }
  }
}

Task<NodeHealth> measure_health(Env env, daemon::NodeOptions options) {
  NodeHealth health;
  const bool hardened = options.agent && co_await env.blocking->run(has_control_plane_data);
  if (hardened || !options.agent) {
    const std::string kubeconfig = hardened ? cmdutil::kHardenedKubeconfig : options.kubeconfig();
    if (!co_await check_api(env, kubeconfig, &health)) co_return health;
  }
  if (options.disabled("kubelet")) co_return health;
  const auto checked =
      co_await race_for(check_node(env, &options, &health), env.clock->sleep_for(2min));
  if (checked && !*checked)
    log::debug("install", "failed to check the node", {{"error", checked->error()}});
  co_return health;
}

std::optional<std::string> find_regression(const NodeHealth& before, const NodeHealth& now) {
  for (const auto& [check, cause] : now.failed) {
    if (before.passed.contains(check)) return cause;
  }
  if (!now.running_pods.empty()) return std::nullopt;
  // A pod that was created since may be unable to run under any version.
  for (const auto& [uid, cause] : now.stuck_pods) {
    if (before.running_pods.contains(uid)) return "the node runs no pods: " + cause;
  }
  return std::nullopt;
}

}  // namespace skiff::install
