// The built-in load balancer controller: assigns node addresses to Services of type LoadBalancer,
// without a cloud provider. Services with a loadBalancerClass are left to that class's controller.
#include "skiff/api/wellknown/load_balancer.hpp"
#include "controller.hpp"
#include "network/endpoint_plan.hpp"
#include "network/load_balancer_plan.hpp"
#include "skiff/api/controller/port_users.hpp"
#include "skiff/api/wellknown/component_labels.hpp"

namespace skiff::controllers {
namespace {

using wellknown::kLoadBalancerFinalizer;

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
    watches(
        nodes_, [this](auto) { return all_where(services_, wants_balancer); },
        [](corev1::Node previous, corev1::Node current) {
          return affects_balancer_addresses(previous, current) ||
                 builtin_ports(previous) != builtin_ports(current);
        },
        [this] { return batch_period(nodes_.size()); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto service = services_.get(key);
    if (!service) co_return outcome;
    if (!service->deleting()) report_reserved_port_conflict(*service);
    const bool has_finalizer = service->has_finalizer(kLoadBalancerFinalizer);
    if (service->spec().has_load_balancer_class() && !(has_finalizer && service->deleting()))
      co_return outcome;
    const bool balanced = wants_balancer(*service) && !service->deleting();
    Document<corev1::LoadBalancerStatus> desired;
    if (balanced) desired = desired_status(*service);
    const auto before = service->status().load_balancer().ingress();
    const bool same = before.empty() ? desired->ingress().empty() : desired->ingress() == before;
    if (same && has_finalizer == balanced) co_return outcome;
    // Upstream's role allows only this subresource, through which finalizers can change too.
    Document next(*service);
    next.edit().status().set_load_balancer(std::move(desired));
    const auto finalizers = next.edit().metadata().finalizers();
    if (balanced && !has_finalizer) finalizers.add(kLoadBalancerFinalizer);
    if (!balanced) finalizers.erase_if([](const auto& f) { return f == kLoadBalancerFinalizer; });
    const auto written = co_await services_.update(std::move(next), &outcome, "status");
    if (!written && written.error().code != Code::not_found) co_return written.error();
    co_return outcome;
  }

 private:
  std::vector<Ptr<corev1::Service>> port_users(const auto& ports) const {
    std::vector<Ptr<corev1::Service>> users;
    for (const std::string& port : ports) {
      for (const auto& service : services_.by_index(kByPort, port)) users.emplace_back(service);
      // Services that share many ports would be listed once for each.
      if (users.size() > 2 * services_.size()) return all_where(services_, wants_balancer);
    }
    return users;
  }

  // Warns about node ports and external IP ports that are not proxied because skiff listens there.
  void report_reserved_port_conflict(corev1::Service service) const {
    if (service.spec().external_ips().empty() &&
        service.spec().type() == corev1::ServiceType::kClusterIP)
      return;
    // Nodes are mostly alike, and a large cluster has many Services.
    constexpr std::size_t kMaxNodes = 100;
    std::size_t count = 0;
    std::optional<PortNames> with_external_ip, without;
    for (const auto& node : nodes_.all()) {
      if (++count > kMaxNodes) return;
      auto& ports = has_external_ip_of(service, *node) ? with_external_ip : without;
      if (!ports) ports = direct_ports_on(service, *node);
      const std::string conflict = builtin_conflict(*ports, *node);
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
        if (!node || out.contains(node->name()) || has_balancer_address_of(service, *node))
          continue;
        out.try_emplace(node->name(), port + " is a host port of pod " + pod->key().to_string());
      }
    }
    return out;
  }

  // Describes, by pool, a port of this Service that an older Service has. "" stands for all nodes.
  std::map<std::string, std::string> conflicts_in_pools(corev1::Service service,
                                                        bool has_pools) const {
    std::map<std::string, std::string> out;
    for (const std::string& port : balancer_ports(service)) {
      for (const auto& other : services_.by_index(kByPort, port)) {
        if (!is_older(*other, service)) continue;
        const auto [entry, is_new] = out.try_emplace(has_pools ? balancer_pool(*other) : "");
        if (is_new) entry->second = port + " belongs to Service " + other->key().to_string();
        if (out.contains("")) return out;
      }
    }
    return out;
  }

  std::set<std::string> nodes_with_endpoints(corev1::Service service) const {
    std::set<std::string> out;
    for (const auto& slice : slices_.by_index(kByService, service.key().to_string())) {
      if (wellknown::is_on_every_node(*slice)) {
        for (const auto& node : nodes_.all()) out.insert(node->name());
      }
      for (const discoveryv1::Endpoint endpoint : slice->endpoints()) {
        // The proxy serves only listed addresses, and still uses a terminating pod (KEP-1669).
        const auto state = endpoint.conditions();
        const bool draining = state.terminating() && (!state.has_serving() || state.serving());
        if (!state.has_ready() || state.ready() || draining) out.insert(endpoint.node_name());
      }
    }
    return out;
  }

  Document<corev1::LoadBalancerStatus> desired_status(corev1::Service service) const {
    if (!service.spec().load_balancer_ip().empty()) {
      event(
          service, "Warning", "SettingsIgnored",
          "the built-in load balancer uses the nodes' addresses, and ignores spec.loadBalancerIP");
    }
    auto nodes = nodes_.list();
    const bool has_pools = keep_labeled_nodes(nodes, balancer_pool(service));
    if (has_pools && nodes.empty()) {
      event(service, "Warning", "UnAvailableLoadBalancer",
            "the labels svccontroller.k3s.cattle.io/enablelb and lbpool select no node");
    }
    const auto in_pools = conflicts_in_pools(service, has_pools);
    if (in_pools.contains("")) {
      event(service, "Warning", "PortNotAvailable",
            "no address for this load balancer: port " + in_pools.at(""));
      return {};
    }
    auto on_nodes = conflicts_on_nodes(service);
    std::map<std::string, std::string> conflicts;
    for (const auto& node : nodes) {
      conflicts.insert(on_nodes.extract(node->name()));
      const auto in_pool = in_pools.find(balancer_pool(*node));
      if (in_pool != in_pools.end()) conflicts.try_emplace(node->name(), in_pool->second);
    }
    if (!conflicts.empty()) {
      const auto& [node, conflict_on_node] = *conflicts.begin();
      event(service, "Warning", "PortNotAvailable",
            "no address for this load balancer on " + node + ": port " + conflict_on_node);
      std::erase_if(nodes, [&](const auto& n) { return conflicts.contains(n->name()); });
    }
    return balancer_status(service, nodes, nodes_with_endpoints(service));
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
