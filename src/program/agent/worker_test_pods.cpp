// Connects a node's test pods to its other components.
#include <fcntl.h>
#include <unistd.h>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/discovery.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/route_source.hpp"
#include "skiff/program/agent/probes.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::agent {
namespace {

// The longest wait for a test pod's mirror pod or Service. The probes show if either is missing.
constexpr Duration kTestObjectTimeout = 5s;

void append_addresses(const daemon::Addresses& list, std::vector<netlink::IpAddress>& out) {
  for (const netlink::IpAddress& address : list) {
    if (!address.loopback()) out.push_back(address);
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

// Other pods come from the API, and have images, volumes and logs.
Task<Result<void>> check_pod_prerequisites(Env env, client::Client* client,
                                           const kubelet::Options* kubelet, std::string image_root,
                                           std::shared_ptr<IsolatedCalls> calls) {
  constexpr Duration kCheckTimeout = 8s;  // less than `skiff status` waits for a test pod
  auto write = [kubelet, image_root]() -> Result<void> {
    for (const char* part : {"", "/ingest", "/blobs/sha256", "/layers", "/checksums"}) {
      const std::string directory = image_root + part;
      if (!cmdutil::path_exists(directory)) return unavailable(directory + " is missing");
      SKIFF_CHECK(check_writable(directory));
    }
    SKIFF_CHECK(check_writable(kubelet->root_dir));
    return check_writable(kubelet->log_dir);
  };
  SKIFF_CO_CHECK(co_await env.blocking->run(std::move(write)));
  const auto storage = kubelet->storage_dirs();
  for (const std::string& directory : storage) {
    auto check = [directory] { return check_writable(directory); };
    const Result<void> written = co_await calls->run(directory, kCheckTimeout, std::move(check));
    if (!written) co_return annotate(written.error(), "volumes in " + directory);
  }
  const auto node =
      co_await with_timeout(*env.clock, kCheckTimeout, "waiting",
                            client->get(client::resources::kNodes.at("", kubelet->node_name)));
  if (!node) co_return annotate(node.error(), "failed to read its Node from the API server");
  co_return Result<void>();
}

// An air-gapped k3s node has a default route to a dummy link.
bool is_dummy_link(netlink::Route& route, int index) {
  const auto links = route.links();
  return links && std::ranges::any_of(*links, [&](const netlink::Link& link) {
           return link.index == index && link.kind == "dummy";
         });
}

// Only what answers the node itself can show that its pods are cut off.
Task<OutsideTargets> find_outside_targets(Env env, const std::unique_ptr<dns::Server>* dns) {
  constexpr std::uint16_t kNameserverPort = 53;  // which routers rarely filter
  std::vector<netlink::IpAddress> nameservers;
  if (*dns) nameservers = co_await (*dns)->upstream_nameservers();
  ProbeRequest request;
  request.timeout = 300ms;
  bool has_default_route = false;
  std::optional<netlink::IpAddress> dummy_source;
  auto netlink_route = netlink::Route::open();
  const auto routes = netlink_route ? netlink_route->routes() : netlink_route.error();
  for (const auto& route : routes ? *routes : std::vector<netlink::RouteEntry>()) {
    if (route.destination && route.destination->length > 0) continue;
    if (route.gateway && is_dummy_link(*netlink_route, route.interface)) {
      dummy_source = netlink::route_source(*route.gateway);
      continue;
    }
    has_default_route = true;
    if (route.gateway && !route.gateway->v6_link_local())
      request.probes.push_back({Probe::Kind::tcp_host, *route.gateway, kNameserverPort});
  }
  OutsideTargets out;
  for (const netlink::IpAddress& server : nameservers) {
    const auto source = netlink::route_source(server);
    // A resolver on the node has no answers while the node is offline.
    const bool is_remote =
        source && source != dummy_source && *source != server && !server.loopback();
    if (is_remote || has_default_route) out.nameservers.push_back(server);
    if (is_remote && !server.v6_link_local())
      request.probes.push_back({Probe::Kind::outside_dns, server, kNameserverPort});
  }
  const std::vector<ProbeResult> results = co_await send_probes(env, request);
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (results[i].outcome == ProbeResult::Outcome::passed) out.probes.push_back(request.probes[i]);
    // The nameserver of an air-gapped network serves only that network's names.
    if (results[i].outcome == ProbeResult::Outcome::refused && !has_default_route)
      std::erase(out.nameservers, request.probes[i].address);
  }
  co_return out;
}

// Calico refuses a pod that is not in the API, and Cilium drops its packets.
api::Value test_mirror(const std::string& id, const std::string& node, const std::string& image) {
  api::Document<api::corev1::Pod> pod;
  const auto metadata = pod.edit().metadata();
  metadata.set_name(test_pod_name(id)).set_namespace(kTestPodNamespace);
  metadata.labels().set("app", "skiff-test-pod");
  metadata.annotations().set("kubernetes.io/config.source", "file");
  metadata.annotations().set("kubernetes.io/config.hash", id);
  metadata.annotations().set("kubernetes.io/config.mirror", id);
  const auto spec = pod.edit().spec();
  spec.set_node_name(node);
  spec.tolerations().add().set_operator(api::corev1::TolerationOperator::kExists);
  spec.containers().add().set_name(kProbeCommand).set_image(image);
  return std::move(pod).release();
}

// NodeRestriction requires the Node as the owner.
Task<Result<api::ObjectPtr>> create_owned_by_node(client::Client* client, api::Value pod) {
  const client::Ref node_ref =
      client::resources::kNodes.at("", api::corev1::Pod(pod).spec().node_name());
  SKIFF_CO_TRY(const api::ObjectPtr node, co_await client->get(node_ref));
  const auto owner = api::edit<api::corev1::Pod>(pod).metadata().owner_references().add();
  owner.set_api_version("v1").set_kind("Node").set_name(node->name()).set_uid(node->uid());
  owner.set_controller(true);
  co_return co_await client->create(client::resources::kPods.in(kTestPodNamespace), std::move(pod));
}

Task<void> create_test_mirror(Env env, client::Client* client, api::Value pod) {
  const auto created = co_await with_timeout(*env.clock, kTestObjectTimeout, "waiting",
                                             create_owned_by_node(client, std::move(pod)));
  if (!created)
    log::warn("agent", "failed to add a test pod to the API", {{"error", created.error()}});
}

Task<void> delete_test_mirror(Env env, client::Client* client, std::string id) {
  const client::DeleteOptions at_once{.grace_period_seconds = 0};
  // If this fails, the kubelet deletes the stale mirror pod.
  (void)co_await with_timeout(
      *env.clock, kTestObjectTimeout, "waiting",
      client->remove(client::resources::kPods.at(kTestPodNamespace, test_pod_name(id)), at_once));
}

void set_test_service(proxy::Proxy& proxy, const TestPodInfo& pod) {
  using api::corev1::Protocol;
  using api::discoveryv1::AddressType;
  api::Document<api::corev1::Service> service;
  api::Document<api::discoveryv1::EndpointSlice> prototype;
  service.edit().metadata().set_name(test_pod_name(pod.id)).set_namespace(kTestPodNamespace);
  const auto spec = service.edit().spec();
  for (const auto& address : pod.service_addresses) spec.cluster_ips().add(address.to_string());
  for (const auto& [name, protocol] :
       {std::pair("tcp", Protocol::kTCP), std::pair("udp", Protocol::kUDP)}) {
    spec.ports().add().set_name(name).set_protocol(protocol).set_port(pod.service_port);
    prototype.edit().ports().add().set_name(name).set_protocol(protocol).set_port(kEchoPort);
  }
  std::vector<api::Value> slices;
  for (const netlink::IpAddress& address : pod.addresses) {
    auto slice = prototype;
    slice.edit().set_address_type(address.v6 ? AddressType::kIPv6 : AddressType::kIPv4);
    slice.edit().endpoints().add().addresses().add(address.to_string());
    slices.push_back(std::move(slice).release());
  }
  proxy.set_local_service(pod.id, std::move(service).release(), std::move(slices));
}

// A connection that precedes the rules would stay untranslated. Polls, because a restart replaces
// the proxy.
Task<void> add_test_service(Env env, const std::unique_ptr<proxy::Proxy>* proxy,
                            const TestPodInfo* pod) {
  if (*proxy) set_test_service(**proxy, *pod);
  const TimePoint deadline = env.clock->now() + kTestObjectTimeout;
  while (*proxy && !(*proxy)->is_idle() && env.clock->now() < deadline)
    co_await env.clock->sleep_for(5ms);
}

Task<void> remove_test_service(const std::unique_ptr<proxy::Proxy>* proxy, std::string id) {
  if (*proxy) (*proxy)->set_local_service(id, api::Value(), {});
  co_return;
}

}  // namespace

void Worker::make_test_pods(std::string image) {
  TestPods::Options o;
  // Multus refuses pods that the API does not know.
  o.network = network_ && !uses_cri() ? network_.get() : pod_network();
  o.uses_cni = cni_ != nullptr;
  o.uses_cri = uses_cri();
  o.image = [this, image] { return images_->resolve(image); };
  o.pods_dir = options_.kubelet.root_dir + "/pods";
  o.find_outside = [this] { return find_outside_targets(env_, &dns_); };
  o.check_node = [this, calls = std::make_shared<IsolatedCalls>(env_)] {
    return check_pod_prerequisites(env_, &client_, &options_.kubelet, node_.data_dir + "/images",
                                   calls);
  };
  const bool has_cni_plugin = !network_ && pod_network() != nullptr;
  // A plugin may translate Service addresses itself, and would not know this Service.
  const bool has_service = network_ && !node_.disabled("proxy");
  if (has_cni_plugin) {
    o.on_create = [this, image](const TestPodInfo* pod) {
      return create_test_mirror(env_, &client_, test_mirror(pod->id, node_.node_name, image));
    };
    o.on_removed = [this](std::string id) {
      return delete_test_mirror(env_, &client_, std::move(id));
    };
    options_.kubelet.is_test_pod = [this](const std::string& id) {
      return test_pods_->contains(id);
    };
  } else if (has_service) {
    o.on_attached = [this](const TestPodInfo* pod) { return add_test_service(env_, &proxy_, pod); };
    o.on_removed = [this](std::string id) { return remove_test_service(&proxy_, std::move(id)); };
  }
  o.describe_node = [this, has_cni_plugin, has_service] {
    TestPodInfo info;
    append_addresses(node_.cluster_dns(), info.dns_servers);
    info.cluster_domain = node_.cluster.domain;
    append_addresses(node_.binds_one_address() ? daemon::Addresses{node_.bind_address} : node_.ips,
                     info.host_addresses);
    info.has_cni_plugin = has_cni_plugin;
    // No Service is given the first address of a range.
    for (const netlink::Prefix& range : node_.cluster.service_cidr.list) {
      if (has_service) info.service_addresses.push_back(network_of(range).address);
    }
    info.has_service_proxy = !node_.disabled("proxy");
    info.ca_pem = options_.kubelet.tls.client_ca_pem;
    return info;
  };
  test_pods_ = std::make_shared<TestPods>(env_, *runtime_, std::move(o));
  options_.kubelet.test_pods = test_pods_;
}

}  // namespace skiff::agent
