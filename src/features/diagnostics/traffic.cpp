#include "skiff/features/diagnostics/traffic.hpp"

#include <fmt/ranges.h>

#include <map>

#include "ingress_backends.hpp"
#include "node_probes.hpp"
#include "related_workloads.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/selector.hpp"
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

struct TrafficScope {
  std::string ns;
  ConnectTo connect_to = ConnectTo::proxy_backends;
  bool other_services = true;  // also check the Services that are behind no Ingress or route
  std::chrono::milliseconds probe_timeout = agent::kDefaultProbeTimeout;
};

std::map<std::string, std::vector<corev1::Pod>> pods_by_namespace(const api::Value& pods) {
  std::map<std::string, std::vector<corev1::Pod>> out;
  for (const auto pod : corev1::PodList(pods).items()) out[pod.ns()].push_back(pod);
  return out;
}

class TrafficCheck {
 public:
  TrafficCheck(client::HttpClient* client, const Workloads& workloads, const api::Value& nodes,
               TrafficScope scope)
      : client_(client),
        workloads_(workloads),
        nodes_(nodes),
        scope_(std::move(scope)),
        entries_(entry_points(workloads)),
        pods_(pods_by_namespace(workloads.pods)) {
    for (const auto service : corev1::ServiceList(workloads_.services).items()) {
      services_.emplace(service.key(), service);
    }
  }

  Task<TrafficReport> run(Env env) {
    co_await read(scope_.ns);
    if (!workloads_.forbidden.empty())
      skip(fmt::format("{}, which you may not list", fmt::join(workloads_.forbidden, ", ")));
    for (const EntryPoint& entry : entries_) {
      if (entry.group == kGatewayGroup) {
        check_route(entry);
      } else {
        co_await check_ingress(&entry);
      }
    }
    for (const auto& [key, service] : services_) {
      if (!scope_.other_services || backends_.contains(key)) continue;
      for (const auto port : service.spec().ports()) check_port(service, port, Caller::anyone);
    }
    TaskGroup tasks(env.executor);
    for (const auto& entry : endpoints_) tasks.spawn("connections", connect_from(entry.first));
    co_await tasks.join();
    blame_entry_points();
    co_return std::move(report_);
  }

 private:
  struct Target {
    api::NamespacedName service;
    std::int64_t port = 0;  // of the Service
    auto operator<=>(const Target&) const = default;
  };

  struct Fault {
    std::string reason;
    std::string text;  // follows the Service's name
    std::string advice;
  };

  struct Endpoint {
    Target target;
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
    if (!reported_.insert(fmt::format("{}/{}/{}/{}", p.resource, p.ns, p.name, p.reason)).second)
      return;
    p.what = cmdutil::one_line(p.what);
    p.advice = cmdutil::one_line(p.advice);
    report_.problems.push_back(std::move(p));
  }

  void blame_service(const Target& target, const char* reason, const std::string& text,
                     const std::string& advice) {
    const api::NamespacedName& key = target.service;
    faults_.try_emplace(target, Fault{reason, text, advice});
    add({"", "services", key.ns, key.name, reason,
         fmt::format("service {} {}", key.to_string(), text), advice});
  }

  void blame_entry_points() {
    for (const EntryPoint& entry : entries_) {
      for (const ServiceBackend& backend : entry.backends) {
        const auto found = faults_.find({backend.service, port_of(backend).port()});
        if (found == faults_.end()) continue;
        const auto& [reason, text, advice] = found->second;
        report_.affected.push_back(entry.problem_behind(backend.service, reason, text, advice));
        break;
      }
    }
  }

  corev1::Service find_service(const api::NamespacedName& key) const {
    static const api::Value none;
    const auto found = services_.find(key);
    return found == services_.end() ? corev1::Service(none) : found->second;
  }

  corev1::ServicePort port_of(const ServiceBackend& backend) const {
    return find_service(backend.service).spec().ports().find_if([&](auto one) {
      return backend.matches(one);
    });
  }

  void check_route(const EntryPoint& entry) {
    const bool builtin = std::ranges::any_of(
        ingress::GatewayRoute(*entry.object).status().parents(),
        [](auto parent) { return parent.controller_name() == ingress::kGatewayController; });
    check_backends(entry.backends, builtin ? Caller::builtin_proxy : Caller::other_proxy);
  }

  // The proxy answers 503 while a Secret that an annotation names is missing.
  Task<void> check_secrets(const EntryPoint* entry) {
    const api::ObjectView object(*entry->object);
    for (const char* setting : {"auth-secret", "auth-tls-secret", "proxy-ssl-secret"}) {
      const std::string value =
          object.annotations()[fmt::format("nginx.ingress.kubernetes.io/{}", setting)];
      const std::string name = value.substr(value.find('/') + 1);
      if (name.empty()) continue;
      const client::Ref ref = client::resources::kSecrets.at(object.ns(), name);
      const auto secret = co_await client_->get(ref);
      if (secret) continue;
      if (secret.error().code != Code::not_found) {
        skip("whether the Secrets of Ingresses exist");
        continue;
      }
      add(entry->problem(
          "SecretNotFound",
          fmt::format("names the Secret {} in {}, which does not exist", name, setting),
          "create the Secret, or correct the annotation"));
    }
  }

  Task<void> check_ingress(const EntryPoint* entry) {
    const networkingv1::Ingress object(*entry->object);
    const auto blame = [&](const char* reason, const std::string& text, const char* advice) {
      add(entry->problem(reason, text, advice));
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
    check_backends(entry->backends, builtin ? Caller::builtin_proxy : Caller::other_proxy);
    if (builtin && !unsupported.refuses()) co_await check_secrets(entry);
  }

  static api::ObjectPtr copy_of(const api::Value& object) {
    return object.is_null() ? nullptr : api::Object::make(object);
  }

  void check_backends(const std::vector<ServiceBackend>& backends, Caller caller) {
    for (const ServiceBackend& backend : backends) {
      const corev1::Service service = find_service(backend.service);
      if (!service.is_set()) skip("the Service " + backend.service.to_string());
      backends_.insert(backend.service);
      const auto port = port_of(backend);
      if (port.is_set()) check_port(service, port, caller);
    }
  }

  void check_port(corev1::Service service, corev1::ServicePort port, Caller caller) {
    if (service.spec().selector().empty() ||
        service.spec().type() == corev1::ServiceType::kExternalName)
      return skip("Services without a selector");
    const Target target{service.key(), port.port()};
    if (!checked_.emplace(target, caller).second) return;
    std::size_t selected = 0, with_port = 0, ready = 0;
    for (const auto pod : pods_[service.ns()]) {
      if (!selects_pod(service, pod)) continue;
      ++selected;
      const std::uint16_t number = pod_port_of(port, pod);
      if (number == 0) continue;
      ++with_port;
      if (port.protocol() != corev1::Protocol::kTCP) return skip("UDP and SCTP ports");
      if (!api::is_ready(pod) || pod.deleting()) continue;
      if (++ready > kMaxPodsOfService)
        return skip(fmt::format("more than {} pods of a Service", kMaxPodsOfService));
      check_endpoint(target, pod, number, caller);
    }
    if (selected == 0 || with_port > 0) return;
    blame_service(
        target, "PortNotFound",
        fmt::format("has the target port {}, but none of its pods has a port of that name",
                    port.target_port().as_string()),
        "correct targetPort, or the name of the containers' port");
  }

  void check_endpoint(const Target& target, corev1::Pod pod, std::uint16_t port, Caller caller) {
    const auto node = corev1::NodeList(nodes_).items().find_if(
        [&](auto one) { return one.name() == pod.spec().node_name(); });
    if (!policies_.empty() && !pod.spec().host_network()) {
      check_policies(target, {nullptr, api::Ptr<corev1::Pod>(copy_of(pod.json())), port}, node,
                     caller);
    }
    if (caller == Caller::anyone && scope_.connect_to != ConnectTo::all_services)
      return skip("connections to Services without an Ingress (skiff why service/NAME)");
    const auto address = IpAddress::parse(pod.status().pod_ip());
    if (!address || wellknown::is_virtual(node.json())) return skip("simulated pods");
    std::set<Endpoint>& of_node = endpoints_[pod.spec().node_name()];
    if (of_node.size() == agent::kMaxProbes)
      return skip(fmt::format("more than {} ports on a node", agent::kMaxProbes));
    of_node.insert(Endpoint{target, pod.name(), *address, port});
  }

  void check_policies(const Target& target, network::Connection connection, corev1::Node node,
                      Caller caller) {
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
          target, "NetworkPolicy", "is closed to the Ingress proxy: " + reason,
          "add a rule for the pods with app=skiff-ingress in the namespace kube-system");
    }
    connection.from_anyone = true;
    const std::string reason = network::denial_reason(connection, policies_, labels_of);
    if (reason.empty())
      return skip("whether NetworkPolicies admit a certain client (skiff check network FROM TO)");
    blame_service(target, "NetworkPolicy", "is closed: " + reason, "add a rule for its clients");
  }

  Task<void> connect_from(std::string node) {
    agent::ProbeRequest request;
    request.timeout = scope_.probe_timeout;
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
      blame_service(e.target, "NoConnection",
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
  TrafficScope scope_;
  std::vector<EntryPoint> entries_;
  std::map<std::string, std::vector<corev1::Pod>> pods_;  // by namespace
  std::map<api::NamespacedName, corev1::Service> services_;
  std::vector<api::Ptr<networkingv1::NetworkPolicy>> policies_;
  api::Value classes_;
  api::Value system_labels_;                             // of the proxy's namespace
  std::set<api::NamespacedName> backends_;               // Services behind a proxy
  std::map<std::string, std::set<Endpoint>> endpoints_;  // by node
  std::set<std::pair<Target, Caller>> checked_;
  std::map<Target, Fault> faults_;  // the first of each
  std::set<std::string> reported_;
  TrafficReport report_;
};

}  // namespace

Task<TrafficReport> check_traffic(Env env, client::HttpClient* client, std::string ns,
                                  const Workloads* workloads, const api::Value* nodes,
                                  ConnectTo connect_to) {
  if (corev1::ServiceList(workloads->services).items().empty() &&
      entry_points(*workloads).empty()) {
    co_return TrafficReport();
  }
  TrafficCheck traffic(client, *workloads, *nodes, {.ns = ns, .connect_to = connect_to});
  TrafficReport report = co_await traffic.run(env);
  report.untested.insert(
      "what backends answer, and the path from clients and between nodes (skiff status)");
  co_return report;
}

Task<TrafficReport> check_entry_points(Env env, client::HttpClient* client, std::string ns,
                                       const Workloads* workloads, const api::Value* nodes,
                                       std::chrono::milliseconds probe_timeout) {
  if (entry_points(*workloads).empty()) co_return TrafficReport();
  TrafficCheck traffic(client, *workloads, *nodes,
                       {.ns = ns, .other_services = false, .probe_timeout = probe_timeout});
  TrafficReport report = co_await traffic.run(env);
  std::erase_if(report.problems, [](const WorkloadProblem& p) { return p.resource == "services"; });
  for (WorkloadProblem& p : std::exchange(report.affected, {})) {
    if (p.reason != "PortNotFound") report.problems.push_back(std::move(p));  // else no endpoints
  }
  co_return report;
}

std::vector<PolicyLink> policy_links(const api::Value& policies, const api::Value& pods) {
  auto by_namespace = pods_by_namespace(pods);
  std::vector<PolicyLink> out;
  for (const auto policy : networkingv1::NetworkPolicyList(policies).items()) {
    const auto select = [&](const api::Value& document, std::vector<std::string>& uids) {
      const auto selector = api::LabelSelector::from(document);
      for (const corev1::Pod pod : by_namespace[policy.ns()]) {
        if (selector && selector->matches(pod.labels().json())) uids.push_back(pod.uid());
      }
    };
    PolicyLink link;
    for (const auto rule : policy.spec().ingress()) {
      for (const auto peer : rule.from()) {
        if (!peer.has_namespace_selector()) select(peer.pod_selector().json(), link.from);
      }
    }
    if (link.from.empty()) continue;
    select(policy.spec().pod_selector().json(), link.to);
    out.push_back(std::move(link));
  }
  return out;
}

}  // namespace skiff::diagnostics
