// The built-in load balancer controller: assigns node addresses to Services of type LoadBalancer,
// without a cloud provider. Services with a loadBalancerClass are left to that class's controller.
#include "controller.hpp"
#include "network/endpoint_plan.hpp"
#include "network/load_balancer_plan.hpp"
#include "skiff/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByPort = "balancer-port";

class LoadBalancerController final : public LoopController {
 public:
  LoadBalancerController(Context context, std::set<std::string> reserved)
      : LoopController(context),
        reserved_(std::move(reserved)),
        services_(resource<corev1::Service>()),
        slices_(resource<EndpointSlice>()),
        nodes_(resource<corev1::Node>()) {
    services_.add_index(kByPort, [](corev1::Service service) {
      return wants_balancer(service) ? balancer_ports(service) : std::vector<std::string>();
    });
    slices_.add_index(kByService, service_of_slice);
  }

  std::string_view name() const override { return "service-lb"; }

  void watch(WorkQueue& queue) override {
    services_.add_handler([this, &queue](const auto& previous, const auto& current) {
      queue.add((current ? current : previous)->key());
      // Other Services may be waiting for one of its ports.
      if (wants_balancer(*previous)) enqueue_port_users(queue, *previous);
    });
    slices_.add_handler([this, &queue](const auto& previous, const auto& current) {
      const NamespacedName key = service_key(current ? *current : *previous);
      const auto policy = services_.get(key)->spec().external_traffic_policy();
      if (policy == corev1::ServiceExternalTrafficPolicy::kLocal) queue.add(key);
    });
    nodes_.add_handler([this, &queue](const auto& previous, const auto& current) {
      if (!moves_addresses(*previous, *current)) return;
      for (const auto service : services_.all()) {
        if (wants_balancer(*service)) queue.add_after(service->key(), batch_period(nodes_.size()));
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto service = services_.get(key);
    if (!service || service->deleting()) co_return outcome;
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
  void enqueue_port_users(WorkQueue& queue, corev1::Service service) const {
    for (const std::string& port : balancer_ports(service)) {
      for (const auto& other : services_.by_index(kByPort, port)) queue.add(other->key());
    }
  }

  // Describes a port of this Service that is taken, or "" if all are free.
  std::string port_conflict(corev1::Service service) const {
    for (const std::string& port : balancer_ports(service)) {
      if (reserved_.contains(port)) return port + " is reserved by the nodes";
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
    const auto nodes = nodes_.list();
    if (const auto ignored = ignored_balancer_settings(service, nodes); !ignored.empty()) {
      event(service, "Warning", "SettingsIgnored",
            "the built-in load balancer uses the addresses of all nodes, and ignores " +
                join(ignored, ", "));
    }
    return balancer_status(service, nodes, with_endpoints);
  }

  std::set<std::string> reserved_;
  CachedResource<corev1::Service> services_;
  CachedResource<EndpointSlice> slices_;
  CachedResource<corev1::Node> nodes_;
};

}  // namespace

std::unique_ptr<Controller> make_load_balancer(Context context, const Options& options) {
  return std::make_unique<LoadBalancerController>(context, options.node_ports_in_use);
}

}  // namespace skiff::controllers
