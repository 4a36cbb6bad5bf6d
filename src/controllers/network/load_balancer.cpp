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
        services_(informer(resources::kServices)),
        slices_(informer(resources::kEndpointSlices)),
        nodes_(informer(resources::kNodes)) {
    services_.add_index(kByPort, [](const api::Object& service) {
      return wants_balancer(service.root()) ? balancer_ports(service.root())
                                            : std::vector<std::string>();
    });
    slices_.add_index(kByService, service_of_slice);
  }

  std::string_view name() const override { return "service-lb"; }

  void watch(WorkQueue& queue) override {
    services_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      queue.add((current ? current : previous)->key());
      // Those that wait for one of its ports.
      if (previous && wants_balancer(previous->root())) add_rivals(queue, previous->root());
    });
    slices_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const api::Object& slice = current ? *current : *previous;
      const NamespacedName key{slice.ns(), slice.labels()[kServiceName].as_string()};
      const ObjectPtr service = services_.get(key);
      const bool matters =
          service && (*service)["spec"]["externalTrafficPolicy"].as_string() == "Local";
      if (matters) queue.add(key);
    });
    nodes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (!moves_addresses(previous, current)) return;
      for (const auto& [key, service] : services_.all()) {
        if (wants_balancer(service->root()))
          queue.add_after(key, batch_period(nodes_.all().size()));
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr service = services_.get(key);
    if (!service || service->deleting()) co_return outcome;
    const Value& spec = (*service)["spec"];
    const Value& before = (*service)["status"]["loadBalancer"];
    const bool ours = wants_balancer(service->root());
    // Leave the status of another load balancer class alone, but clear it if the type changed.
    if (!ours && (spec["type"].as_string() == "LoadBalancer" || before["ingress"].empty())) {
      co_return outcome;
    }
    Value desired = ours ? desired_status(*service) : Value::object();
    if (desired["ingress"] == before["ingress"]) co_return outcome;
    Value status = (*service)["status"];
    status.set("loadBalancer", std::move(desired));
    const Ref at = resources::kServices.at(key);
    const Result<ObjectPtr> written = co_await update_status(at, service, std::move(status));
    if (!written) co_return written.error();
    outcome.wrote(services_, **written);
    co_return outcome;
  }

 private:
  void add_rivals(WorkQueue& queue, const Value& service) const {
    for (const std::string& port : balancer_ports(service)) {
      for (const ObjectPtr& rival : services_.by_index(kByPort, port)) queue.add(rival->key());
    }
  }

  // Returns the current owner of one of this Service's ports, or "" if all are free.
  std::string port_owner(const api::Object& service) const {
    for (const std::string& port : balancer_ports(service.root())) {
      if (reserved_.contains(port)) return port + " is reserved by the nodes";
      for (const ObjectPtr& rival : services_.by_index(kByPort, port)) {
        if (rival->uid() != service.uid() && is_older(*rival, service)) {
          return port + " belongs to Service " + rival->key().to_string();
        }
      }
    }
    return "";
  }

  Value desired_status(const api::Object& service) const {
    const std::string holder = port_owner(service);
    if (!holder.empty()) {
      event(service, "Warning", "PortNotAvailable",
            "no address for this load balancer: port " + holder);
      return Value::object();
    }
    std::set<std::string> with_endpoints;
    for (const ObjectPtr& slice : slices_.by_index(kByService, service.key().to_string())) {
      for (const Value& endpoint : (*slice)["endpoints"].items()) {
        if (!endpoint["conditions"]["ready"].as_bool(true)) continue;
        with_endpoints.insert(endpoint["nodeName"].as_string());
      }
    }
    std::vector<ObjectPtr> nodes;
    for (const auto& [key, node] : nodes_.all()) nodes.push_back(node);
    if (const auto ignored = ignored_balancer_settings(service, nodes); !ignored.empty()) {
      event(service, "Warning", "SettingsIgnored",
            "the built-in load balancer uses the addresses of all nodes, and ignores " +
                join(ignored, ", "));
    }
    return balancer_status(service.root(), nodes, with_endpoints);
  }

  std::set<std::string> reserved_;
  Informer& services_;
  Informer& slices_;
  Informer& nodes_;
};

}  // namespace

std::unique_ptr<Controller> make_load_balancer(Context context, const Options& options) {
  return std::make_unique<LoadBalancerController>(context, options.node_ports_in_use);
}

}  // namespace skiff::controllers
