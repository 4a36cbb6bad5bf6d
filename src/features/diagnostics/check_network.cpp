// `skiff check network`: tests connectivity in a cluster and explains failures.
#include <algorithm>
#include <cstdio>

#include "commands.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/base/program.hpp"
#include "skiff/cli/connection.hpp"
#include "skiff/cli/flags.hpp"
#include "skiff/cli/output_flag.hpp"
#include "skiff/cli/quoting.hpp"
#include "skiff/client/http_client.hpp"
#include "skiff/ingress/support.hpp"
#include "skiff/network/explain.hpp"
#include "skiff/network/routes.hpp"

namespace skiff::diagnostics {
namespace {

using api::ObjectPtr;
using api::Value;
namespace resources = client::resources;

using Objects = std::vector<ObjectPtr>;

// The cluster as it is at one moment.
struct Cluster {
  Objects nodes, pods, services, slices, ingresses, ingress_classes, policies, namespaces, secrets;

  const api::Object* find(const Objects& list, const std::string& ns,
                          const std::string& name) const {
    for (const ObjectPtr& o : list) {
      if (o->ns() == ns && o->name() == name) return o.get();
    }
    return nullptr;
  }
};

Task<Result<void>> read(client::Client* client, Cluster* cluster) {
  const std::pair<client::Ref, Objects*> wanted[] = {
      {resources::kNodes, &cluster->nodes},
      {resources::kPods, &cluster->pods},
      {resources::kServices, &cluster->services},
      {resources::kEndpointSlices, &cluster->slices},
      {{"networking.k8s.io", "v1", "ingresses"}, &cluster->ingresses},
      {{"networking.k8s.io", "v1", "ingressclasses"}, &cluster->ingress_classes},
      {{"networking.k8s.io", "v1", "networkpolicies"}, &cluster->policies},
      {resources::kNamespaces, &cluster->namespaces},
      {resources::kSecrets, &cluster->secrets}};
  for (const auto& [ref, into] : wanted) {
    const client::ListOptions all;
    auto listed = co_await client->list(ref, all);
    if (!listed) co_return listed.error();
    *into = std::move(listed->items);
  }
  co_return Result<void>();
}

struct CheckCounts {
  bool json = false;
  std::size_t bad = 0;
  Value checks = Value::array();
  void report(bool ok, const std::string& text) {
    if (!json) std::printf("%-5s %s\n", ok ? "ok" : "MISS", cli::one_line(text).c_str());
    checks.push_back(Value::object({{"result", ok ? "pass" : "fail"}, {"detail", text}}));
    if (!ok) ++bad;
  }
};

std::size_t ready_endpoints(const Cluster& cluster, const api::Object& service) {
  std::size_t ready = 0;
  for (const ObjectPtr& slice : cluster.slices) {
    const bool its = slice->ns() == service.ns() &&
                     slice->labels()["kubernetes.io/service-name"].as_string() == service.name();
    if (!its) continue;
    for (const Value& e : (*slice)["endpoints"].items()) {
      if (e["conditions"]["ready"].as_bool(true)) ++ready;
    }
  }
  return ready;
}

// Why a Service leads nowhere; "" when it does not.
std::string failure_of(const Cluster& cluster, const api::Object& service) {
  const Value& selector = service["spec"]["selector"];
  if (service["spec"]["type"].as_string() == "ExternalName") return "";
  if (ready_endpoints(cluster, service) > 0) return "";
  if (selector.empty()) return "it has no selector and no endpoints";
  const auto matching = api::LabelSelector::from_map(selector);
  std::size_t pods = 0;
  for (const ObjectPtr& pod : cluster.pods) {
    if (pod->ns() == service.ns() && matching.matches(pod->labels())) ++pods;
  }
  if (pods == 0) return "no pod has the labels " + matching.to_string();
  return std::to_string(pods) + " pods match, and none is ready";
}

void report_ingress(const Cluster& cluster, const api::Object& ingress, CheckCounts& tally) {
  std::string failure;
  for (const Value& rule : ingress["spec"]["rules"].items()) {
    for (const Value& path : rule["http"]["paths"].items()) {
      const std::string& name = path["backend"]["service"]["name"].as_string();
      const api::Object* service = cluster.find(cluster.services, ingress.ns(), name);
      if (path["backend"].has("resource")) {
        failure = "its resource backend is not a Service";
      } else if (service == nullptr) {
        failure = "there is no Service " + name;
      } else if (const std::string reason = failure_of(cluster, *service); !reason.empty()) {
        failure = "Service " + name + " has no ready endpoints: " + reason;
      }
    }
  }
  for (const Value& tls : ingress["spec"]["tls"].items()) {
    const std::string& name = tls["secretName"].as_string();
    if (!name.empty() && cluster.find(cluster.secrets, ingress.ns(), name) == nullptr) {
      failure = "there is no Secret " + name + " with its certificate";
    }
  }
  const auto controller_of = [&](const std::string& name) {
    const api::Object* found = cluster.find(cluster.ingress_classes, "", name);
    return found ? api::networkingv1::IngressClass(found->root()).spec().controller()
                 : std::string();
  };
  const api::networkingv1::Ingress view(ingress.root());
  if (failure.empty() && skiff::ingress::is_builtin_ingress(view, controller_of)) {
    const auto service_of = [&](const std::string& name) {
      const auto found = std::ranges::find_if(cluster.services, [&](const ObjectPtr& service) {
        return service->ns() == ingress.ns() && service->name() == name;
      });
      return api::Ptr<api::corev1::Service>(found == cluster.services.end() ? nullptr : *found);
    };
    failure = skiff::ingress::unsupported_with_backends(view, service_of).rejection_message();
  }
  const std::string who = "Ingress " + ingress.key().to_string();
  tally.report(failure.empty(),
               failure.empty() ? who + " has ready backends" : who + ": " + failure);
}

void report_encryption(const Cluster& cluster, CheckCounts& tally) {
  const auto encrypts = [](const ObjectPtr& node) {
    return node->annotations().has(network::kKeyAnnotation);
  };
  if (std::ranges::none_of(cluster.nodes, encrypts)) return;
  for (const ObjectPtr& node : cluster.nodes) {
    tally.report(encrypts(node),
                 "node " + node->name() +
                     (encrypts(node) ? " encrypts pod traffic to other nodes"
                                     : " cannot reach nodes that use WireGuard; start "
                                       "it with --pod-network wireguard"));
  }
}

void report_cluster(const Cluster& cluster, CheckCounts& tally) {
  for (const ObjectPtr& node : cluster.nodes) {
    const std::string& range = (*node)["spec"]["podCIDR"].as_string();
    tally.report(
        !range.empty(),
        "node " + node->name() + (range.empty() ? " has no pod CIDR" : " has pod CIDR " + range));
    if ((*node)["metadata"]["annotations"]["skiff.io/service-proxy"].as_string() == "userspace") {
      tally.report(true, "node " + node->name() +
                             " uses the userspace Service proxy: client IPs are not preserved");
    }
  }
  report_encryption(cluster, tally);
  for (const ObjectPtr& service : cluster.services) {
    const std::string reason = failure_of(cluster, *service);
    const std::string who = "Service " + service->key().to_string();
    tally.report(reason.empty(), reason.empty() ? who + " has endpoints" : who + ": " + reason);
    const bool waits = (*service)["spec"]["type"].as_string() == "LoadBalancer" &&
                       (*service)["status"]["loadBalancer"]["ingress"].empty();
    if (waits) tally.report(false, who + " has no external address yet; see kubectl describe");
  }
  for (const ObjectPtr& ingress : cluster.ingresses) report_ingress(cluster, *ingress, tally);
}

// "namespace/name:port"; the namespace may be left out.
struct ServiceRef {
  std::string ns = "default", name;
  std::uint16_t port = 0;

  explicit ServiceRef(std::string text) {
    if (const auto colon = text.rfind(':'); colon != std::string::npos) {
      port = static_cast<std::uint16_t>(std::atoi(text.c_str() + colon + 1));
      text.resize(colon);
    }
    const auto slash = text.find('/');
    if (slash != std::string::npos) ns = text.substr(0, slash);
    name = text.substr(slash == std::string::npos ? 0 : slash + 1);
  }
};

// The port of the pod that a Service's port leads to.
std::uint16_t port_behind(const api::Object& service, const api::Object& pod, std::uint16_t port) {
  for (const Value& p : service["spec"]["ports"].items()) {
    if (port != 0 && p["port"].as_int() != port) continue;
    const Value& target = p["targetPort"];
    if (target.is_int()) return static_cast<std::uint16_t>(target.as_int());
    for (const Value& container : pod["spec"]["containers"].items()) {
      for (const Value& named : container["ports"].items()) {
        if (named["name"].as_string() != target.as_string()) continue;
        return static_cast<std::uint16_t>(named["containerPort"].as_int());
      }
    }
    return static_cast<std::uint16_t>(p["port"].as_int());
  }
  return 0;
}

void report_path(const Cluster& cluster, const std::string& from, const std::string& to,
                 CheckCounts& tally) {
  const ServiceRef here(from), there(to);
  const api::Object* sender = cluster.find(cluster.pods, here.ns, here.name);
  if (sender == nullptr && from != "outside") {
    return tally.report(false,
                        "there is no pod " + from + "; use \"outside\" for an external client");
  }
  const api::Object* service = cluster.find(cluster.services, there.ns, there.name);
  Objects targets;
  for (const ObjectPtr& pod : cluster.pods) {
    const bool selected =
        service != nullptr && pod->ns() == there.ns && !(*service)["spec"]["selector"].empty() &&
        api::LabelSelector::from_map((*service)["spec"]["selector"]).matches(pod->labels());
    if (selected || (service == nullptr && pod->key() == api::NamespacedName{there.ns, there.name}))
      targets.push_back(pod);
  }
  if (service != nullptr) {
    const std::string reason = failure_of(cluster, *service);
    if (!reason.empty())
      tally.report(false, "Service " + service->key().to_string() + ": " + reason);
  }
  if (targets.empty() && service == nullptr) {
    return tally.report(false, "there is neither a Service nor a pod " + to);
  }
  const network::NamespaceLabels labels_of = [&](const std::string& ns) -> const Value& {
    static const Value none;
    const api::Object* found = cluster.find(cluster.namespaces, "", ns);
    return found == nullptr ? none : found->labels();
  };
  for (const ObjectPtr& pod : targets) {
    network::Connection c{sender, pod.get(), there.port};
    if (service != nullptr) c.port = port_behind(*service, *pod, there.port);
    const std::string reason = network::denial_reason(c, cluster.policies, labels_of);
    const std::string way = from + " to " + pod->key().to_string();
    tally.report(reason.empty(),
                 reason.empty() ? way + ": not blocked by any NetworkPolicy" : way + ": " + reason);
  }
}

Task<void> check(Env env, cli::ClusterSelector selector, std::vector<std::string> way, bool json,
                 int* exit_code) {
  auto access = co_await cli::load_access(env, selector);
  Cluster cluster;
  Result<void> known = access ? Result<void>() : Result<void>(access.error());
  if (access) {
    client::HttpClient client(env, std::move(*access));
    known = co_await read(&client, &cluster);
  }
  if (!known) {
    std::fprintf(stderr, "skiff check network: %s\n", known.error().message.c_str());
    *exit_code = 1;
    co_return;
  }
  CheckCounts tally;
  tally.json = json;
  if (way.empty()) {
    report_cluster(cluster, tally);
  } else {
    report_path(cluster, way[0], way[1], tally);
  }
  if (json) cli::print_json(Value::object({{"ok", tally.bad == 0}, {"checks", tally.checks}}));
  if (tally.bad > 0) *exit_code = 1;
}

}  // namespace

int check_network_main(std::vector<std::string> args) {
  cli::ClusterSelector selector;
  bool help = false;
  cli::Flags flags;
  selector.add_flags(flags);
  cli::OutputFlag output;
  output.add_to(flags);
  flags.add("help", &help, "", "show this help", 'h');
  const auto rest = flags.parse(args);
  if (const auto valid = rest ? output.check() : rest.error(); !valid) {
    std::fprintf(stderr, "skiff check network: %s\n", valid.error().message.c_str());
    return 1;
  }
  const bool wrong = !rest->empty() && rest->size() != 2;
  if (help || wrong) {
    std::fprintf(
        wrong ? stderr : stdout,
        "usage: skiff check network            find problems with nodes, Services and Ingresses\n"
        "       skiff check network FROM TO    check whether a pod (or \"outside\") may reach a\n"
        "                                      pod or Service: NAMESPACE/NAME[:PORT]\n\n%s",
        flags.help().c_str());
    return wrong ? 1 : 0;
  }
  int exit_code = 0;
  run_standalone([&](Env env) { return check(env, selector, *rest, output.json(), &exit_code); });
  return exit_code;
}

}  // namespace skiff::diagnostics
