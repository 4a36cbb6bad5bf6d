#include "skiff/features/diagnostics/traffic.hpp"

#include <map>

#include "ingress_backends.hpp"
#include "node_probes.hpp"
#include "related_workloads.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/features/ingress/support.hpp"
#include "skiff/node/network/explain.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

namespace corev1 = api::corev1;
namespace networkingv1 = api::networkingv1;

constexpr std::size_t kMaxPodsOfService = 16;

// Who connects to a Service.
enum class Caller : std::uint8_t { builtin_proxy, other_proxy, anyone };

class TrafficCheck {
 public:
  TrafficCheck(client::HttpClient* client, const Workloads& workloads, const api::Value& nodes,
               ConnectTo connect_to)
      : client_(client), workloads_(workloads), nodes_(nodes), connect_to_(connect_to) {}

  Task<TrafficReport> run(Env env, std::string ns) {
    co_await read(ns);
    for (const auto one : networkingv1::IngressList(workloads_.ingresses).items())
      check_ingress(one);
    const bool builtin = std::ranges::any_of(
        ingress::GatewayRoute(workloads_.route).status().parents(),
        [](auto parent) { return parent.controller_name() == ingress::kGatewayController; });
    check_backends(route_backends(workloads_.route),
                   builtin ? Caller::builtin_proxy : Caller::other_proxy);
    for (const auto service : corev1::ServiceList(workloads_.services).items()) {
      if (backends_.contains(service.key())) continue;
      for (const auto port : service.spec().ports()) check_port(service, port, Caller::anyone);
    }
    TaskGroup tasks(env.executor);
    for (const auto& entry : endpoints_) tasks.spawn("connections", connect_from(entry.first));
    co_await tasks.join();
    co_return std::move(report_);
  }

 private:
  struct Endpoint {
    api::NamespacedName service;
    std::string pod;
    IpAddress address;
    std::uint16_t port = 0;
    auto operator<=>(const Endpoint&) const = default;
  };

  Task<void> read(std::string ns) {
    const client::Resource<networkingv1::NetworkPolicy> policies(*client_);
    const auto listed = co_await policies.list(ns);
    if (listed) policies_ = listed->items;
    if (!listed) skip("NetworkPolicies: " + listed.error().message);
    // A user of one namespace may not read these two. The built-in names then stand in for them.
    const auto classes =
        co_await cmdutil::get_json(client_, "/apis/networking.k8s.io/v1/ingressclasses");
    if (classes) classes_ = *classes;
    const auto system = co_await cmdutil::get_json(client_, "/api/v1/namespaces/kube-system");
    if (system) system_labels_ = corev1::Namespace(*system).labels().json();
    system_labels_.set("kubernetes.io/metadata.name", "kube-system");
  }

  void skip(const std::string& what) { report_.untested.insert(cmdutil::one_line(what)); }

  // Reports each reason once for an object.
  void add(WorkloadProblem p) {
    if (!reported_.insert(fmt::format("{}/{}/{}", p.ns, p.name, p.reason)).second) return;
    p.what = cmdutil::one_line(p.what);
    p.advice = cmdutil::one_line(p.advice);
    report_.problems.push_back(std::move(p));
  }

  void blame_service(const api::NamespacedName& key, const char* reason, const std::string& text,
                     const std::string& advice) {
    add({"", "services", key.ns, key.name, reason,
         fmt::format("service {} {}", key.to_string(), text), advice});
  }

  corev1::Service find_service(const api::NamespacedName& key) const {
    return corev1::ServiceList(workloads_.services).items().find_if([&](auto one) {
      return one.key() == key;
    });
  }

  void check_ingress(networkingv1::Ingress object) {
    const auto blame = [&](const char* reason, const std::string& text, const char* advice) {
      add({"networking.k8s.io", "ingresses", object.ns(), object.name(), reason,
           fmt::format("ingress {} {}", object.key().to_string(), text), advice});
    };
    const bool builtin = ingress::is_builtin_ingress(object, [&](const std::string& name) {
      const auto all = networkingv1::IngressClassList(classes_).items();
      return std::string(
          all.find_if([&](auto one) { return one.name() == name; }).spec().controller());
    });
    const auto unsupported =
        ingress::unsupported_with_backends(object, [&](const std::string& name) {
          return api::Ptr<corev1::Service>(copy_of(find_service({object.ns(), name}).json()));
        });
    if (builtin && unsupported.refuses()) {
      blame("Refused", "is refused by the Ingress proxy: " + unsupported.rejection_message(),
            "see docs/reference/ingress-annotations.md");
    } else if (object.status().load_balancer().ingress().empty()) {
      const std::string name = ingress::ingress_class_of(object);
      blame("NoAddress",
            fmt::format("has no address: no controller serves {}, or its ports are not open",
                        name.empty() ? "it" : "its class " + name),
            "set spec.ingressClassName to one of: skiff kubectl get ingressclasses");
    }
    check_backends(service_backends(object), builtin ? Caller::builtin_proxy : Caller::other_proxy);
  }

  static api::ObjectPtr copy_of(const api::Value& object) {
    return object.is_null() ? nullptr : api::Object::make(object);
  }

  void check_backends(const std::vector<ServiceBackend>& backends, Caller caller) {
    for (const ServiceBackend& backend : backends) {
      const corev1::Service service = find_service(backend.service);
      if (!service.is_set()) skip("the Service " + backend.service.to_string());
      backends_.insert(backend.service);
      const auto port =
          service.spec().ports().find_if([&](auto one) { return backend.matches(one); });
      if (port.is_set()) check_port(service, port, caller);
    }
  }

  void check_port(corev1::Service service, corev1::ServicePort port, Caller caller) {
    if (service.spec().selector().empty() ||
        service.spec().type() == corev1::ServiceType::kExternalName)
      return skip("Services without a selector");
    std::size_t selected = 0, with_port = 0, ready = 0;
    for (const auto pod : corev1::PodList(workloads_.pods).items()) {
      if (!selects_pod(service, pod)) continue;
      ++selected;
      const std::uint16_t number = pod_port_of(port, pod);
      if (number == 0) continue;
      ++with_port;
      if (port.protocol() != corev1::Protocol::kTCP) return skip("UDP and SCTP ports");
      if (!api::is_ready(pod) || pod.deleting()) continue;
      if (++ready > kMaxPodsOfService)
        return skip(fmt::format("more than {} pods of a Service", kMaxPodsOfService));
      check_endpoint(service.key(), pod, number, caller);
    }
    if (selected == 0 || with_port > 0) return;
    blame_service(
        service.key(), "PortNotFound",
        fmt::format("has the target port {}, but none of its pods has a port of that name",
                    port.target_port().as_string()),
        "correct targetPort, or the name of the containers' port");
  }

  void check_endpoint(const api::NamespacedName& service, corev1::Pod pod, std::uint16_t port,
                      Caller caller) {
    const auto node = corev1::NodeList(nodes_).items().find_if(
        [&](auto one) { return one.name() == pod.spec().node_name(); });
    if (!policies_.empty() && !pod.spec().host_network()) {
      check_policies(service, {nullptr, api::Ptr<corev1::Pod>(copy_of(pod.json())), port}, node,
                     caller);
    }
    if (caller == Caller::anyone && connect_to_ != ConnectTo::all_services)
      return skip("connections to Services without an Ingress (skiff why service/NAME)");
    const auto address = IpAddress::parse(pod.status().pod_ip());
    if (!address || wellknown::is_virtual(node.json())) return skip("simulated pods");
    std::set<Endpoint>& of_node = endpoints_[pod.spec().node_name()];
    if (of_node.size() == agent::kMaxProbes)
      return skip(fmt::format("more than {} ports on a node", agent::kMaxProbes));
    of_node.insert(Endpoint{service, pod.name(), *address, port});
  }

  void check_policies(const api::NamespacedName& service, network::Connection connection,
                      corev1::Node node, Caller caller) {
    const network::NamespaceLabels labels_of = [this](const std::string&) {
      return api::MapView<std::string>(system_labels_);
    };
    if (caller == Caller::builtin_proxy) {
      const std::string reason =
          network::proxy_denial_reason(connection, node, policies_, labels_of);
      if (reason.empty()) return;
      if (node.labels()[wellknown::kRootless] == "true")
        skip("whether the policy is enforced, which without root needs subordinate IDs");
      return blame_service(
          service, "NetworkPolicy", "is closed to the Ingress proxy: " + reason,
          "add a rule for the pods with app=skiff-ingress in the namespace kube-system");
    }
    connection.from_anyone = true;
    const std::string reason = network::denial_reason(connection, policies_, labels_of);
    if (reason.empty())
      return skip("whether NetworkPolicies admit a certain client (skiff check network FROM TO)");
    blame_service(service, "NetworkPolicy", "is closed: " + reason, "add a rule for its clients");
  }

  Task<void> connect_from(std::string node) {
    agent::ProbeRequest request;
    for (const Endpoint& e : endpoints_.at(node))
      request.probes.push_back({agent::Probe::Kind::tcp_port, e.address, e.port});
    const auto results = co_await probe_from(client_, node, "host", std::move(request));
    if (!results) {
      skip(fmt::format("whether the pods on node {} accept connections: {}", node,
                       results.error().message));
      co_return;
    }
    auto next = results->begin();
    for (const Endpoint& e : endpoints_.at(node)) {
      const agent::ProbeResult& result = *next++;
      if (result.outcome == agent::ProbeResult::Outcome::passed) continue;
      blame_service(e.service, "NoConnection",
                    fmt::format("leads to port {} of pod {}, which accepts no connections: {}",
                                e.port, e.pod, result.error),
                    result.outcome == agent::ProbeResult::Outcome::refused
                        ? "set targetPort to the port that the program listens on, and have it "
                          "listen on all addresses, not only localhost"
                        : "skiff status tests the network of its node");
    }
  }

  client::HttpClient* client_;
  const Workloads& workloads_;
  const api::Value& nodes_;
  ConnectTo connect_to_;
  std::vector<api::Ptr<networkingv1::NetworkPolicy>> policies_;
  api::Value classes_;
  api::Value system_labels_;                             // of the proxy's namespace
  std::set<api::NamespacedName> backends_;               // Services behind a proxy
  std::map<std::string, std::set<Endpoint>> endpoints_;  // by node
  std::set<std::string> reported_;
  TrafficReport report_;
};

}  // namespace

Task<TrafficReport> check_traffic(Env env, client::HttpClient* client, std::string ns,
                                  const Workloads* workloads, const api::Value* nodes,
                                  ConnectTo connect_to) {
  if (corev1::ServiceList(workloads->services).items().empty() &&
      networkingv1::IngressList(workloads->ingresses).items().empty() &&
      workloads->route.is_null()) {
    co_return TrafficReport();
  }
  TrafficCheck traffic(client, *workloads, *nodes, connect_to);
  TrafficReport report = co_await traffic.run(env, ns);
  report.untested.insert(
      "what backends answer, and the path from clients and between nodes (skiff status)");
  co_return report;
}

}  // namespace skiff::diagnostics
