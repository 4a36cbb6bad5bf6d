// Connects a node's test pods to its other components.
#include "skiff/agent/worker.hpp"
#include "skiff/base/text.hpp"

namespace skiff::agent {
namespace {

void append_addresses(std::string_view list, std::vector<netlink::IpAddress>& out) {
  for (const std::string_view text : split_nonempty(list, ",")) {
    const auto address = netlink::IpAddress::parse(text);
    if (address && !address->loopback()) out.push_back(*address);
  }
}

}  // namespace

void Worker::make_test_pods(std::string image) {
  TestPods::Options o;
  // Multus refuses pods that the API does not know.
  o.network = network_ && !uses_cri() ? network_.get() : pod_network();
  o.uses_cni = cni_ != nullptr;
  o.uses_cri = uses_cri();
  o.image = [this, image] { return images_->resolve(image); };
  o.describe_node = [this] {
    TestPodInfo info;
    append_addresses(options_.cluster_dns(), info.dns_servers);
    info.cluster_domain = options_.cluster_domain;
    const auto bound = netlink::IpAddress::parse(options_.bind_address);
    const bool everywhere = !bound || bound->unspecified();
    append_addresses(
        everywhere ? options_.node_ip + "," + options_.second_node_ip : options_.bind_address,
        info.host_addresses);
    info.has_service_proxy = !options_.disabled("proxy");
    info.ca_pem = kubelet_options_.tls.client_ca_pem;
    return info;
  };
  test_pods_ = std::make_shared<TestPods>(env_, *runtime_, std::move(o));
  kubelet_options_.test_pods = test_pods_;
}

}  // namespace skiff::agent
