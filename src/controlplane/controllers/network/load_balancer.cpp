// The built-in load balancer controller: assigns node addresses to Services of type LoadBalancer,
// without a cloud provider. Services with a loadBalancerClass are left to that class's controller.
#include "controller.hpp"
#include "network/endpoint_plan.hpp"
#include "network/load_balancer_plan.hpp"
#include "skiff/api/controller/port_users.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByPort = "balancer-port";

class LoadBalancerController final : public LoopController {
 public:
  explicit LoadBalancerController(Context context) : LoopController(context, "service-lb") {
    pods_.add_index(kByPort, [](corev1::Pod pod) {
      const PortNames ports = host_ports_of(pod);
      return std::vector<std::string>(ports.begin(), ports.end());
    });
    services_.add_index(kByPort, [](corev1::Service service) {
      return wants_balancer(service) ? balancer_ports(service) : std::vector<std::string>();
    });
    slices_.add_index(kByService, service_of_slice);
    // Other Services may be waiting for one of its ports.
    watches<corev1::Service>([this](auto service) { return port_users(balancer_ports(service)); },
                             [](auto previous, auto) { return wants_balancer(previous); });
    watches<EndpointSlice>([this](EndpointSlice slice) {
      const auto service = services_.get(service_key(slice));
      const auto policy = service->spec().external_traffic_policy();
      return policy == corev1::ServiceExternalTrafficPolicy::kLocal ? service : nullptr;
    });
    watches<corev1::Pod>([this](auto pod) { return port_users(host_ports_of(pod)); },
                         when::differs(host_ports_of));
    on_change(nodes_, [this](const auto& previous, const auto& current) {
      if (affects_balancer_addresses(*previous, *current) ||
          builtin_ports(*previous) != builtin_ports(*current))
        enqueue(all_where(services_, wants_balancer), batch_period(nodes_.size()));
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto service = services_.get(key);
    if (!service || service->deleting()) co_return outcome;
    report_reserved_port_conflict(*service);
    const auto before = service->status().load_balancer().ingress();
    Document<corev1::LoadBalancerStatus> desired;
    // Leave the status of another load balancer class alone, but clear it if the type changed.
    if (wants_balancer(*service)) {
      desired = desired_status(*service);
    } else if (service->spec().type() == corev1::ServiceType::kLoadBalancer || before.empty()) {
      co_return outcome;
    }
    if (desired->ingress() == before) co_return outcome;
    Document status(service->status());
    status.edit().set_load_balancer(std::move(desired));
    SKIFF_CO_CHECK(co_await services_.store_status(service, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  Keys port_users(const auto& ports) const {
    Keys keys;
    for (const std::string& port : ports) {
      for (const auto& service : services_.by_index(kByPort, port)) keys.push_back(service->key());
    }
    return keys;
  }

  // Warns about node ports and external IP ports that are not proxied because skiff listens there.
  void report_reserved_port_conflict(corev1::Service service) const {
    if (service.spec().external_ips().empty() &&
        service.spec().type() == corev1::ServiceType::kClusterIP)
      return;
    // Nodes are mostly alike, and a large cluster has many Services.
    constexpr std::size_t kMaxNodes = 100;
    std::size_t count = 0;
    for (const auto& node : nodes_.all()) {
      if (++count > kMaxNodes) return;
      const std::string conflict = builtin_conflict(direct_ports_on(service, *node), *node);
      if (conflict.empty()) continue;
      return event(service, "Warning", "PortNotAvailable",
                   "not served on " + node->name() + ": port " + conflict);
    }
  }

  // Returns, by node name, a port of the Service that is taken there. A pod does not displace a
  // load balancer that has the node's address already.
  std::map<std::string, std::string> conflicts_on_nodes(corev1::Service service) const {
    std::map<std::string, std::string> out;
    const std::vector<std::string> ports = balancer_ports(service);
    const PortNames names(ports.begin(), ports.end());
    for (const auto& node : nodes_.all()) {
      std::string conflict = builtin_conflict(names, *node);
      if (!conflict.empty()) out[node->name()] = std::move(conflict);
    }
    for (const std::string& port : ports) {
      for (const auto& pod : pods_.by_index(kByPort, port)) {
        const auto node = nodes_.get("", pod->spec().node_name());
        if (!node || !balancer_ports_on(service, *node).empty()) continue;
        out.try_emplace(node->name(), port + " is a host port of pod " + pod->key().to_string());
      }
    }
    return out;
  }

  // Describes a port of this Service that an older Service has, or returns "".
  std::string port_conflict(corev1::Service service) const {
    for (const std::string& port : balancer_ports(service)) {
      for (const auto& other : services_.by_index(kByPort, port)) {
        if (other->uid() != service.uid() && is_older(*other, service)) {
          return port + " belongs to Service " + other->key().to_string();
        }
      }
    }
    return "";
  }

  Document<corev1::LoadBalancerStatus> desired_status(corev1::Service service) const {
    const std::string conflict = port_conflict(service);
    if (!conflict.empty()) {
      event(service, "Warning", "PortNotAvailable",
            "no address for this load balancer: port " + conflict);
      return {};
    }
    std::set<std::string> with_endpoints;
    for (const auto& slice : slices_.by_index(kByService, service.key().to_string())) {
      for (const discoveryv1::Endpoint endpoint : slice->endpoints()) {
        if (endpoint.conditions().has_ready() && !endpoint.conditions().ready()) continue;
        with_endpoints.insert(endpoint.node_name());
      }
    }
    auto nodes = nodes_.list();
    if (const auto ignored = ignored_balancer_settings(service, nodes); !ignored.empty()) {
      event(service, "Warning", "SettingsIgnored",
            "the built-in load balancer uses the addresses of all nodes, and ignores " +
                join(ignored, ", "));
    }
    const std::string host = forwarding_host(nodes);
    const auto conflicts = conflicts_on_nodes(service);
    if (!conflicts.empty()) {
      const auto& [node, conflict_on_node] = *conflicts.begin();
      event(service, "Warning", "PortNotAvailable",
            "no address for this load balancer on " + node + ": port " + conflict_on_node);
      if (!host.empty()) return {};
      std::erase_if(nodes, [&](const auto& n) { return conflicts.contains(n->name()); });
    }
    return balancer_status(service, nodes, with_endpoints, host);
  }

  CachedResource<corev1::Service> services_ = reconciles<corev1::Service>();
  CachedResource<EndpointSlice> slices_ = resource<EndpointSlice>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
};

}  // namespace

std::unique_ptr<Controller> make_load_balancer(Context context, const Options& /*options*/) {
  return std::make_unique<LoadBalancerController>(context);
}

}  // namespace skiff::controllers
