// `skiff check network`: tests connectivity in a cluster and explains failures.
#include <algorithm>

#include "commands.hpp"
#include "ingress_backends.hpp"
#include "related_workloads.hpp"
#include "skiff/api/client/http_client.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/features/diagnostics/measurement.hpp"
#include "skiff/features/ingress/proxy_ports.hpp"
#include "skiff/features/ingress/support.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/node/network/explain.hpp"
#include "skiff/node/network/routes.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

using api::Ptr;
using api::Value;
namespace corev1 = api::corev1;
namespace networkingv1 = api::networkingv1;

template <class T>
using Objects = std::vector<Ptr<T>>;

// The objects that the checks read.
struct Cluster {
  Objects<corev1::Node> nodes;
  Objects<corev1::Pod> pods;
  Objects<corev1::Service> services;
  Objects<api::discoveryv1::EndpointSlice> slices;
  Objects<networkingv1::Ingress> ingresses;
  Objects<networkingv1::IngressClass> ingress_classes;
  Objects<networkingv1::NetworkPolicy> policies;
  Objects<corev1::Namespace> namespaces;
  Objects<corev1::Secret> secrets;
};

template <class T>
Ptr<T> find_object(const Objects<T>& objects, std::string_view ns, std::string_view name) {
  for (const Ptr<T>& object : objects) {
    if (object->ns() == ns && object->name() == name) return object;
  }
  return nullptr;
}

template <class T>
Task<Result<void>> list_into(client::Client* client, Objects<T>* out) {
  SKIFF_CO_TRY(auto listed, co_await client::Resource<T>(*client).list(""));
  *out = std::move(listed.items);
  co_return Result<void>();
}

Task<Result<void>> read(client::Client* client, Cluster* cluster) {
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->nodes));
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->pods));
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->services));
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->slices));
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->ingresses));
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->ingress_classes));
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->policies));
  SKIFF_CO_CHECK(co_await list_into(client, &cluster->namespaces));
  co_return co_await list_into(client, &cluster->secrets);
}

struct CheckResults {
  bool json = false;
  std::size_t failures = 0;
  Value checks = Value::array();
  void report(bool ok, const std::string& text) {
    if (!json) print_out("{:<5} {}\n", ok ? "ok" : "MISS", cmdutil::one_line(text));
    checks.push_back(Value::object({{"result", ok ? "pass" : "fail"}, {"detail", text}}));
    if (!ok) ++failures;
  }
  // What could not be tested has not passed.
  void report(const Measurement& measured) {
    if (measured.outcome != Measurement::Outcome::skipped) {
      const std::string advice = measured.advice.empty() ? "" : "; " + measured.advice;
      return report(measured.outcome == Measurement::Outcome::passed, measured.what + advice);
    }
    if (!json) print_out("note  {}\n", measured.what);
    checks.push_back(Value::object({{"result", "note"}, {"detail", measured.what}}));
  }
};

bool has_ready_endpoints(const Cluster& cluster, corev1::Service service) {
  for (const auto& slice : cluster.slices) {
    if (slice->ns() != service.ns() ||
        slice->labels()["kubernetes.io/service-name"] != service.name())
      continue;
    for (const auto endpoint : slice->endpoints()) {
      if (!endpoint.conditions().has_ready() || endpoint.conditions().ready()) return true;
    }
  }
  return false;
}

Objects<corev1::Pod> selected_pods(const Cluster& cluster, corev1::Service service) {
  Objects<corev1::Pod> pods;
  for (const auto& pod : cluster.pods) {
    if (selects_pod(service, *pod)) pods.push_back(pod);
  }
  return pods;
}

// Returns why a Service has no ready endpoints, or "" if it has some or needs none.
std::string no_endpoints_reason(const Cluster& cluster, corev1::Service service) {
  const auto selector = service.spec().selector();
  if (service.spec().type() == corev1::ServiceType::kExternalName) return "";
  if (has_ready_endpoints(cluster, service)) return "";
  if (selector.empty()) return "it has no selector and no endpoints";
  const std::size_t pods = selected_pods(cluster, service).size();
  if (pods == 0)
    return "no pod has the labels " + api::LabelSelector::from_map(selector.json()).to_string();
  return fmt::format("{} pods match, and none is ready", pods);
}

void report_ingress(const Cluster& cluster, networkingv1::Ingress ingress, CheckResults& results) {
  std::string failure;
  const auto check_backend = [&](networkingv1::IngressBackend backend) {
    const auto& name = backend.service().name();
    const auto service = find_object(cluster.services, ingress.ns(), name);
    if (backend.has_resource()) {
      failure = "its resource backend is not a Service";
    } else if (!service) {
      failure = "there is no Service " + name;
    } else if (const std::string reason = no_endpoints_reason(cluster, *service); !reason.empty()) {
      failure = "Service " + name + " has no ready endpoints: " + reason;
    }
  };
  if (const auto backend = ingress.spec().default_backend(); backend.is_set())
    check_backend(backend);
  for (const auto rule : ingress.spec().rules()) {
    for (const auto path : rule.http().paths()) check_backend(path.backend());
  }
  for (const auto tls : ingress.spec().tls()) {
    const auto& name = tls.secret_name();
    if (!name.empty() && !find_object(cluster.secrets, ingress.ns(), name)) {
      failure = "there is no Secret " + name + " with its certificate";
    }
  }
  const auto controller_of = [&](const std::string& name) -> std::string {
    return find_object(cluster.ingress_classes, "", name)->spec().controller();
  };
  if (failure.empty() && skiff::ingress::is_builtin_ingress(ingress, controller_of)) {
    const auto service_of = [&](const std::string& name) {
      return find_object(cluster.services, ingress.ns(), name);
    };
    failure = skiff::ingress::unsupported_with_backends(ingress, service_of).rejection_message();
  }
  const std::string subject = "Ingress " + ingress.key().to_string();
  results.report(failure.empty(),
                 failure.empty() ? subject + " has ready backends" : subject + ": " + failure);
}

void report_encryption(const Cluster& cluster, CheckResults& results) {
  const auto encrypts = [](const auto& node) {
    return node->annotations().contains(network::kKeyAnnotation);
  };
  if (std::ranges::none_of(cluster.nodes, encrypts)) return;
  for (const auto& node : cluster.nodes) {
    if (wellknown::is_virtual(node->json())) continue;
    results.report(encrypts(node),
                   "node " + node->name() +
                       (encrypts(node) ? " encrypts pod traffic to other nodes"
                                       : " cannot reach nodes that use WireGuard; start "
                                         "it with --pod-network wireguard"));
  }
}

network::NamespaceLabels namespace_labels(const Cluster& cluster) {
  return [&cluster](const std::string& ns) {
    return find_object(cluster.namespaces, "", ns)->labels();
  };
}

// The Service of the built-in DNS server has no selector.
Ptr<corev1::Service> builtin_dns(const Cluster& cluster) {
  const auto service = find_object(cluster.services, "kube-system", "kube-dns");
  return service->spec().selector().empty() ? service : nullptr;
}

void report_name_resolution(const Cluster& cluster, const Ptr<corev1::Pod>& pod,
                            CheckResults& results) {
  const auto dns = builtin_dns(cluster);
  if (!dns || !pod || pod->spec().host_network()) return;
  const std::string reason = network::dns_denial_reason(
      pod, dns->spec().cluster_ip(), cluster.policies, namespace_labels(cluster));
  if (!reason.empty()) results.report(false, "names do not resolve: " + reason);
}

void report_cluster(const Cluster& cluster, CheckResults& results) {
  for (const auto& node : cluster.nodes) {
    if (wellknown::is_virtual(node->json())) continue;
    const auto& range = node->spec().pod_cidr();
    results.report(
        !range.empty(),
        "node " + node->name() + (range.empty() ? " has no pod CIDR" : " has pod CIDR " + range));
    if (node->annotations()["skiff.io/service-proxy"] == "userspace") {
      results.report(true, "node " + node->name() +
                               " uses the userspace Service proxy: client IPs are not preserved");
    }
    for (const ingress::ProxyPort& port : ingress::proxy_ports(*node)) {
      if (!port.error.empty())
        results.report(false, "the Ingress proxy of node " + node->name() + ": " + port.error);
    }
  }
  report_encryption(cluster, results);
  for (const auto& service : cluster.services) {
    const std::string reason = no_endpoints_reason(cluster, *service);
    const std::string subject = "Service " + service->key().to_string();
    if (service->spec().type() == corev1::ServiceType::kExternalName) {
      results.report(true, subject + " is an alias for " + service->spec().external_name());
      continue;
    }
    results.report(reason.empty(),
                   reason.empty() ? subject + " has endpoints" : subject + ": " + reason);
    const bool pending = service->spec().type() == corev1::ServiceType::kLoadBalancer &&
                         service->status().load_balancer().ingress().empty();
    if (pending)
      results.report(false, subject + " has no external address yet; see kubectl describe");
  }
  for (const auto& ingress : cluster.ingresses) report_ingress(cluster, *ingress, results);
}

// "namespace/name:port"; the namespace may be left out.
struct EndpointRef {
  std::string ns = "default", name;
  std::uint16_t port = 0;

  explicit EndpointRef(std::string text) {
    if (const auto colon = text.rfind(':'); colon != std::string::npos) {
      port = static_cast<std::uint16_t>(std::atoi(text.c_str() + colon + 1));
      text.resize(colon);
    }
    const auto slash = text.find('/');
    if (slash != std::string::npos) ns = text.substr(0, slash);
    name = text.substr(slash == std::string::npos ? 0 : slash + 1);
  }
};

// Headless and ExternalName Services only provide a name, so any port can be used with them.
bool accepts_port(corev1::Service service, std::uint16_t port) {
  const auto spec = service.spec();
  if (spec.cluster_ip().empty() || spec.cluster_ip() == "None") return true;
  return std::ranges::any_of(spec.ports(), [&](corev1::ServicePort p) { return p.port() == port; });
}

// The port of the pod that a Service's port targets.
std::uint16_t target_port(corev1::Service service, corev1::Pod pod, std::uint16_t port) {
  for (const auto p : service.spec().ports()) {
    if (port == 0 || p.port() == port) return pod_port_of(p, pod);
  }
  return port;
}

void report_path(const Cluster& cluster, const std::string& from, const std::string& to,
                 CheckResults& results) {
  const EndpointRef source(from), destination(to);
  const auto sender = find_object(cluster.pods, source.ns, source.name);
  if (!sender && from != "outside") {
    return results.report(false,
                          "there is no pod " + from + "; use \"outside\" for an external client");
  }
  const auto service = find_object(cluster.services, destination.ns, destination.name);
  Objects<corev1::Pod> targets;
  if (service) {
    if (destination.port != 0 && !accepts_port(*service, destination.port)) {
      return results.report(false, fmt::format("Service {} has no port {}",
                                               service->key().to_string(), destination.port));
    }
    targets = selected_pods(cluster, *service);
    const std::string reason = no_endpoints_reason(cluster, *service);
    if (!reason.empty())
      results.report(false, "Service " + service->key().to_string() + ": " + reason);
  } else if (const auto pod = find_object(cluster.pods, destination.ns, destination.name)) {
    targets.push_back(pod);
  } else {
    return results.report(false, "there is neither a Service nor a pod " + to);
  }
  if (service) report_name_resolution(cluster, sender, results);
  const network::NamespaceLabels labels_of = namespace_labels(cluster);
  for (const auto& pod : targets) {
    network::Connection c{sender, pod, destination.port};
    if (service) c.port = target_port(*service, *pod, destination.port);
    const std::string reason = network::denial_reason(c, cluster.policies, labels_of);
    const std::string path = from + " to " + pod->key().to_string();
    results.report(reason.empty(), reason.empty() ? path + ": not blocked by any NetworkPolicy"
                                                  : path + ": " + reason);
  }
}

Task<Result<void>> report_measurements(Env env, client::HttpClient* client,
                                       std::chrono::milliseconds timeout, CheckResults* results) {
  SKIFF_CO_TRY(const Value nodes, co_await cmdutil::get_json(client, "/api/v1/nodes"));
  // Only skiff has this path.
  const auto status =
      co_await cmdutil::get_record<cmdutil::ClusterStatus>(client, "/skiff/v1/status");
  const auto server = status ? *status : cmdutil::ClusterStatus();
  for (const auto node : corev1::NodeList(nodes).items()) {
    if (!api::is_ready(node)) results->report(false, "node " + node.name() + " is not ready");
  }
  const auto measurements = co_await measure_nodes(env, client, &server, &nodes, timeout);
  for (const Measurement& measured : measurements) results->report(measured);
  co_return Result<void>();
}

Task<Result<void>> check(Env env, cmdutil::ClusterSelector selector,
                         std::vector<std::string> endpoints, std::chrono::milliseconds timeout,
                         CheckResults* results) {
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_client(env, selector));
  Cluster cluster;
  SKIFF_CO_CHECK(co_await read(client.get(), &cluster));
  if (endpoints.empty()) {
    SKIFF_CO_CHECK(co_await report_measurements(env, client.get(), timeout, results));
    report_cluster(cluster, *results);
  } else {
    report_path(cluster, endpoints[0], endpoints[1], *results);
  }
  if (results->json)
    cmdutil::print_json(
        Value::object({{"ok", results->failures == 0}, {"checks", results->checks}}));
  co_return client->check_connection();
}

}  // namespace

Result<int> check_network_main(cmdutil::CommandLine& line) {
  cmdutil::ClusterSelector selector;
  selector.add_flags(line);
  cmdutil::OutputFlag output;
  output.add_to(line);
  const Duration& probe_timeout = add_probe_timeout_flag(line);
  const char* usage =
      "usage: skiff check network            test the pod network, Services and Ingresses\n"
      "       skiff check network FROM TO    check whether a pod (or \"outside\") may reach a\n"
      "                                      pod or Service: NAMESPACE/NAME[:PORT]\n";
  SKIFF_TRY(const auto endpoints, line.parse(usage, {0, 2}));
  if (endpoints.size() == 1) return line.usage_error();
  CheckResults results;
  results.json = output.json();
  const auto timeout = std::chrono::ceil<std::chrono::milliseconds>(probe_timeout);
  SKIFF_CHECK(cmdutil::run_task(
      [&](Env env) { return check(env, selector, endpoints, timeout, &results); }));
  return results.failures > 0 ? 1 : 0;
}

}  // namespace skiff::diagnostics
