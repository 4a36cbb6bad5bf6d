#include "balancer_ports.hpp"

#include "skiff/api/controller/node_annotator.hpp"
#include "skiff/api/controller/port_users.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::agent {
namespace {

class BalancerPorts final : public controllers::Controller {
 public:
  BalancerPorts(controllers::Context context, std::string node_name)
      : env_(context.env),
        node_name_(std::move(node_name)),
        services_(*context.informers),
        nodes_(*context.informers),
        annotator_(context, node_name_),
        changed_(env_.executor) {
    services_.add_handler([this](const auto& before, const auto& now) {
      if (ports_of(*before) != ports_of(*now)) mark_stale();
    });
    nodes_.add_handler([this](const auto& before, const auto& now) {
      if (now->name() == node_name_ && before->status().addresses() != now->status().addresses())
        mark_stale();
    });
  }

  void start(TaskGroup& group) override {
    annotator_.start(group);
    group.spawn("load balancer ports", run());
  }

 private:
  controllers::PortNames ports_of(api::corev1::Service service) const {
    return controllers::balancer_ports_on(service, *nodes_.get("", node_name_));
  }

  void mark_stale() {
    stale_ = true;
    changed_.notify_all();
  }

  Task<void> run() {
    constexpr std::size_t kMaxPorts = 2000;  // annotations are limited in size
    constexpr Duration kPause = 1s;
    co_await services_.wait_synced();
    co_await nodes_.wait_synced();
    for (;;) {
      while (!std::exchange(stale_, false)) co_await changed_.wait();
      controllers::PortNames ports;
      for (const auto& service : services_.all()) ports.merge(ports_of(*service));
      std::vector<std::string> names(ports.begin(), ports.end());
      names.resize(std::min(names.size(), kMaxPorts));
      annotator_.set(wellknown::reserved_ports_annotation(wellknown::kLoadBalancers),
                     join(names, ","));
      co_await env_.clock->sleep_for(kPause);
    }
  }

  Env env_;
  std::string node_name_;
  client::TypedInformer<api::corev1::Service> services_;
  client::TypedInformer<api::corev1::Node> nodes_;
  controllers::OwnNodeAnnotator annotator_;
  bool stale_ = true;
  Signal changed_;
};

}  // namespace

std::unique_ptr<controllers::Controller> make_balancer_ports(controllers::Context context,
                                                             std::string node_name) {
  return std::make_unique<BalancerPorts>(context, std::move(node_name));
}

}  // namespace skiff::agent
