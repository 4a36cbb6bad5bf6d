#include "skiff/controlplane/controllers/node_addresses.hpp"
#include "skiff/api/wellknown/upstream_nodes.hpp"

#include "controller.hpp"
#include "network/load_balancer_plan.hpp"

namespace skiff::controllers {

Document<corev1::LoadBalancerStatus> node_addresses(
    client::TypedInformer<corev1::Node> nodes, std::span<const ExposedPort> ports,
    const std::function<bool(corev1::Node)>& serves) {
  Document<corev1::Service> dual_stack;
  dual_stack.edit().spec().set_ip_families(std::vector<std::string>{"IPv4", "IPv6"});
  const std::vector<Ptr<corev1::Node>> all = nodes.list();
  std::vector<Ptr<corev1::Node>> serving = all;
  std::erase_if(serving, [&](const auto& node) {
    return wellknown::runs_upstream_kubelet(*node) || (serves && !serves(*node));
  });
  Document<corev1::LoadBalancerStatus> status =
      balancer_status(*dual_stack, serving, {}, forwarding_host(all));
  for (const auto entry : status.edit().ingress().items()) {
    if (entry.view().ip_mode() == corev1::LoadBalancerIPMode::kProxy) {
      set_forwarded_ports(entry, ports, all);
    }
    entry.clear_ip_mode();
  }
  return status;
}

void watch_node_addresses(client::TypedInformer<corev1::Node> nodes, std::string annotation,
                          std::function<void(Duration delay)> changed) {
  nodes.add_handler(
      [nodes, annotation, changed = std::move(changed)](const auto& before, const auto& now) {
        if (affects_balancer_addresses(*before, *now) ||
            wellknown::runs_upstream_kubelet(*before) != wellknown::runs_upstream_kubelet(*now) ||
            before->annotations()[annotation] != now->annotations()[annotation])
          changed(batch_period(nodes.size()));
      });
}

}  // namespace skiff::controllers
