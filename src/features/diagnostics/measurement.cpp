#include "skiff/features/diagnostics/measurement.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "node_probes.hpp"
#include "probe_plan.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/node/network/routes.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

// Nodes probe each other within groups, which are tested one after another.
constexpr std::size_t kMaxGroupSize = 16, kMaxTestedNodes = 256;

// Leaves out unhealthy servers. They have their own warning, and are endpoints for a moment longer.
Task<Result<ApiAddresses>> read_api_addresses(client::HttpClient* client,
                                              const cmdutil::ClusterStatus* status) {
  const api::NamespacedName key{"default", "kubernetes"};
  const client::Resource<api::corev1::Service> services(*client);
  const client::Resource<api::discoveryv1::EndpointSlice> slices(*client);
  SKIFF_CO_TRY(const auto service, co_await services.get(key));
  SKIFF_CO_TRY(const auto slice, co_await slices.get(key));
  ApiAddresses out;
  SKIFF_CO_TRY(out.service.address, netlink::IpAddress::parse(service->spec().cluster_ip()));
  out.service.port = static_cast<std::uint16_t>(service->spec().ports()[0].port());
  for (const auto endpoint : slice->endpoints()) {
    SKIFF_CO_TRY(const auto address, netlink::IpAddress::parse(endpoint.addresses()[0]));
    const auto port = static_cast<std::uint16_t>(slice->ports()[0].port());
    const std::string url = "https://" + join_host_port(address.to_string(), port);
    const auto server = std::ranges::find(status->servers, url, &cmdutil::ServerStatus::address);
    if (server == status->servers.end() || server->healthy)
      out.endpoints.push_back({address, port});
  }
  co_return out;
}

// A request to its kubelet would only time out.
bool is_unhealthy_server(const cmdutil::ClusterStatus& status, const std::string& name) {
  return std::ranges::any_of(
      status.servers, [&](const auto& server) { return server.name == name && !server.healthy; });
}

// Errors that say nothing about the node's health. A kubelet that is not skiff's, or is older,
// answers 404 or 405.
bool is_inconclusive(const Error& error) {
  return error.code == Code::forbidden || error.code == Code::not_found ||
         error.code == Code::method_not_allowed || error.code == Code::too_many_requests;
}

// A CNI plugin applies its policies to test pods too.
bool is_isolated(const agent::TestPodInfo& pod, std::span<const agent::ProbeResult> results) {
  return pod.has_cni_plugin && std::ranges::all_of(results, [](const agent::ProbeResult& result) {
           return result.outcome == agent::ProbeResult::Outcome::failed;
         });
}

// Whether a client's server is the API server, or the kubelet of the only node.
enum class Peer : std::uint8_t { api_server, kubelet };

// Tests nodes against each other.
class GroupTest {
 public:
  GroupTest(Env env, client::HttpClient& client, const cmdutil::ClusterStatus& server,
            const ApiAddresses& api, std::chrono::milliseconds timeout,
            std::vector<TestedNode> nodes, Peer peer = Peer::api_server)
      : env_(env),
        client_(client),
        peer_(peer),
        server_(server),
        api_(api),
        timeout_(timeout),
        nodes_(std::move(nodes)),
        found_(nodes_.size()) {}

  Task<void> run(std::vector<Measurement>* out) {
    co_await on_each_node(&GroupTest::start_pods);
    // In turn, because traffic from other nodes can hide a fault: the ARP requests that it causes
    // tell every pod on the bridge its gateway's address.
    co_await on_each_node(&GroupTest::probe_own_node);
    co_await on_each_node(&GroupTest::probe_other_nodes);
    co_await on_each_node(&GroupTest::remove_pods);
    for (const auto& of_node : found_) out->insert(out->end(), of_node.begin(), of_node.end());
  }

 private:
  Task<void> on_each_node(Task<void> (GroupTest::*step)(std::size_t)) {
    TaskGroup tasks(env_.executor);
    for (std::size_t i = 0; i < nodes_.size(); ++i) tasks.spawn("node test", (this->*step)(i));
    co_await tasks.join();
  }

  std::optional<std::string> proxied_node(std::size_t node) const {
    return peer_ == Peer::api_server ? std::optional(nodes_[node].name) : std::nullopt;
  }

  Task<Result<api::Value>> send(std::size_t node, http::Method method, std::string suffix) {
    return call_test_pods(&client_, proxied_node(node), method, std::move(suffix), timeout_);
  }

  void add_error(std::size_t node, const Error& error) {
    const std::string& name = nodes_[node].name;
    if (is_inconclusive(error)) {
      found_[node].push_back(
          {Measurement::Outcome::unknown, "node " + name + " was not tested: " + error.message});
      return;
    }
    found_[node].push_back({Measurement::Outcome::failed,
                            "node " + name + " failed to run a test pod: " + error.message,
                            "run skiff check on that node, and see its log", kContainersCheck});
  }

  Task<Result<agent::TestPodInfo>> start_pod(std::size_t node) {
    const auto tunnel = server_.tunnels.find(nodes_[node].name);
    std::string source = tunnel != server_.tunnels.end() ? tunnel->second : "";
    if (nodes_[node].has_external_ip) source.clear();
    const std::string query =
        fmt::format("?source={}&outside={}", http::percent_encode(source), !nodes_[node].first_pod);
    SKIFF_CO_TRY(const api::Value info, co_await send(node, http::Method::post, query));
    co_return api::decode_record<agent::TestPodInfo>(info);
  }

  // Two, because traffic between the pods of one node takes a path of its own.
  Task<void> start_pods(std::size_t index) {
    TestedNode& node = nodes_[index];
    for (std::size_t started = 0; started < 2; ++started) {
      Result<agent::TestPodInfo> pod = co_await start_pod(index);
      if (!pod) {
        add_error(index, pod.error());
        co_return;
      }
      (started == 0 ? node.first_pod : node.second_pod) = *pod;
      if (!pod->cni_error.empty()) {
        found_[index].push_back(
            {Measurement::Outcome::unknown,
             "the pod network of node " + node.name +
                 " was not tested, because its CNI plugin refused a test pod: " + pod->cni_error});
      }
      if (pod->addresses.empty()) break;
    }
    found_[index].push_back({Measurement::Outcome::passed,
                             "node " + node.name + " starts containers", "", kContainersCheck});
  }

  Task<void> probe_own_node(std::size_t index) {
    const TestedNode& node = nodes_[index];
    if (!node.first_pod) co_return;
    co_await probe(index, node.first_pod->id, plan_own_probes(node, api_));
  }

  Task<void> probe_other_nodes(std::size_t index) {
    const TestedNode& node = nodes_[index];
    if (!node.second_pod) co_return;
    co_await probe(index, node.second_pod->id, plan_remote_probes(node, nodes_));
  }

  Task<void> probe(std::size_t index, std::string pod_id, ProbePlan plan) {
    std::ranges::move(plan.skipped, std::back_inserter(found_[index]));
    if (plan.subjects.empty()) co_return;
    plan.request.timeout = timeout_;
    const auto results = co_await probe_from(&client_, proxied_node(index), pod_id, plan.request);
    if (!results) {
      add_error(index, results.error());
      co_return;
    }
    if (TestedNode& node = nodes_[index];
        pod_id == node.first_pod->id && is_isolated(*node.first_pod, *results)) {
      found_[index].push_back({Measurement::Outcome::unknown,
                               "the pod network of node " + node.name +
                                   " passes no traffic of test pods: it is down, or a policy "
                                   "blocks pods with the label app=skiff-test-pod in kube-system"});
      // Leaves the node out of the probes between nodes.
      node.first_pod->addresses.clear();
      if (node.second_pod) node.second_pod->addresses.clear();
      co_return;
    }
    std::ranges::move(summarize_probes(nodes_[index], plan, *results),
                      std::back_inserter(found_[index]));
  }

  Task<void> remove_pods(std::size_t index) {
    const std::array pods{&nodes_[index].first_pod, &nodes_[index].second_pod};
    for (const auto* pod : pods) {
      if (!*pod) continue;
      const Result<api::Value> removed =
          co_await send(index, http::Method::delete_, "/" + (*pod)->id);
      if (removed || is_inconclusive(removed.error())) continue;  // it expires
      add_error(index, annotate(removed.error(), "failed to remove it"));
      co_return;
    }
  }

  Env env_;
  client::HttpClient& client_;
  Peer peer_;
  const cmdutil::ClusterStatus& server_;
  const ApiAddresses& api_;
  std::chrono::milliseconds timeout_;
  std::vector<TestedNode> nodes_;
  std::vector<std::vector<Measurement>> found_;  // for each node
};

TestedNode tested_node(api::corev1::Node node) {
  TestedNode tested;
  tested.name = node.name();
  tested.in_local_cluster = node.labels().contains(wellknown::kLocalCluster);
  tested.uses_wireguard = node.annotations().contains(network::kKeyAnnotation);
  for (const auto address : node.status().addresses()) {
    if (address.type() == "ExternalIP") tested.has_external_ip = true;
  }
  tested.ingress_ports = ingress::proxy_ports(node);
  return tested;
}

// In random order if they form several groups, so that repeated runs test other pairs.
std::vector<TestedNode> nodes_to_test(Random& random, const cmdutil::ClusterStatus& server,
                                      const api::Value& nodes, std::vector<Measurement>& untested) {
  std::vector<TestedNode> out;
  for (const auto node : api::corev1::NodeList(nodes).items()) {
    if (!api::is_ready(node) || wellknown::is_virtual(node.json())) continue;
    if (is_unhealthy_server(server, node.name())) {
      untested.push_back({Measurement::Outcome::unknown,
                          "node " + node.name() + " was not tested: its server is unhealthy"});
      continue;
    }
    out.push_back(tested_node(node));
  }
  if (out.size() <= kMaxGroupSize) return out;
  for (std::size_t i = 1; i < out.size(); ++i) std::swap(out[i], out[random.below(i + 1)]);
  return out;
}

}  // namespace

Task<std::vector<Measurement>> measure_nodes(Env env, client::HttpClient* client,
                                             const cmdutil::ClusterStatus* server,
                                             const api::Value* nodes,
                                             std::chrono::milliseconds timeout) {
  std::vector<Measurement> out;
  std::vector<TestedNode> tested = nodes_to_test(*env.random, *server, *nodes, out);
  if (tested.empty()) co_return out;
  if (tested.size() > kMaxTestedNodes) {
    out.push_back({Measurement::Outcome::unknown,
                   fmt::format("only {} of {} nodes were tested", kMaxTestedNodes, tested.size())});
    tested.resize(kMaxTestedNodes);
  }
  const Result<ApiAddresses> api = co_await read_api_addresses(client, server);
  if (!api) {
    out.push_back({Measurement::Outcome::unknown, "no node was tested: " + api.error().message});
    tested.clear();
  }
  const std::size_t groups = (tested.size() + kMaxGroupSize - 1) / kMaxGroupSize;
  for (std::size_t first = 0; first < groups; ++first) {
    std::vector<TestedNode> group;
    for (std::size_t i = first; i < tested.size(); i += groups) group.push_back(tested[i]);
    GroupTest test(env, *client, *server, *api, timeout, std::move(group));
    co_await test.run(&out);
  }
  for (Measurement& measurement : out) measurement.what = cmdutil::one_line(measurement.what);
  co_return out;
}

Task<std::vector<Measurement>> measure_own_node(Env env, client::HttpClient* client,
                                                client::HttpClient* kubelet,
                                                api::corev1::Node node) {
  std::vector<Measurement> out;
  const cmdutil::ClusterStatus no_status;
  const Result<ApiAddresses> api = co_await read_api_addresses(client, &no_status);
  if (!api) co_return out;
  GroupTest test(env, *kubelet, no_status, *api, agent::kDefaultProbeTimeout, {tested_node(node)},
                 Peer::kubelet);
  co_await test.run(&out);
  co_return out;
}

}  // namespace skiff::diagnostics
