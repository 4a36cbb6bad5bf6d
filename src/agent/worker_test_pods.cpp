// Connects a node's test pods to its other components.
#include <fcntl.h>
#include <unistd.h>

#include "skiff/agent/worker.hpp"
#include "skiff/base/text.hpp"
#include "skiff/base/unique_fd.hpp"

namespace skiff::agent {
namespace {

void append_addresses(std::string_view list, std::vector<netlink::IpAddress>& out) {
  for (const std::string_view text : split_nonempty(list, ",")) {
    const auto address = netlink::IpAddress::parse(text);
    if (address && !address->loopback()) out.push_back(*address);
  }
}

// A missing directory is created with the next pod. Some file systems lack O_TMPFILE.
Result<void> check_writable(const std::string& directory) {
  const UniqueFd file(::open(directory.c_str(), O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600));
  if (!file && (errno == ENOENT || errno == EOPNOTSUPP)) return {};
  if (file && ::write(file.get(), "\n", 1) == 1) return {};
  const int cause = errno;
  return errno_error(cause, "failed to write to " + directory);
}

// Other pods come from the API, and have volumes and logs.
Task<Result<void>> check_pod_prerequisites(Env env, client::Client* client,
                                           const kubelet::Options* kubelet) {
  constexpr Duration kApiTimeout = 8s;  // less than `skiff status` waits for a test pod
  auto write = [kubelet]() -> Result<void> {
    SKIFF_CHECK(check_writable(kubelet->root_dir));
    return check_writable(kubelet->log_dir);
  };
  SKIFF_CO_CHECK(co_await env.blocking->run(std::move(write)));
  auto reading = with_timeout(*env.clock, kApiTimeout, "waiting",
                              client->get(client::resources::kNodes.at("", kubelet->node_name)));
  const auto node = co_await std::move(reading);
  if (!node) co_return annotate(node.error(), "failed to read its Node from the API server");
  co_return Result<void>();
}

}  // namespace

void Worker::make_test_pods(std::string image) {
  TestPods::Options o;
  // Multus refuses pods that the API does not know.
  o.network = network_ && !uses_cri() ? network_.get() : pod_network();
  o.uses_cni = cni_ != nullptr;
  o.uses_cri = uses_cri();
  o.image = [this, image] { return images_->resolve(image); };
  o.check_node = [this] { return check_pod_prerequisites(env_, &client_, &kubelet_options_); };
  o.describe_node = [this] {
    TestPodInfo info;
    append_addresses(options_.cluster_dns(), info.dns_servers);
    info.cluster_domain = options_.cluster_domain;
    const auto bound = netlink::IpAddress::parse(options_.bind_address);
    const bool everywhere = !bound || bound->unspecified();
    append_addresses(
        everywhere ? options_.node_ip + "," + options_.second_node_ip : options_.bind_address,
        info.host_addresses);
    info.has_cni_plugin = !network_ && pod_network() != nullptr;
    info.has_service_proxy = !options_.disabled("proxy");
    info.ca_pem = kubelet_options_.tls.client_ca_pem;
    return info;
  };
  test_pods_ = std::make_shared<TestPods>(env_, *runtime_, std::move(o));
  kubelet_options_.test_pods = test_pods_;
}

}  // namespace skiff::agent
