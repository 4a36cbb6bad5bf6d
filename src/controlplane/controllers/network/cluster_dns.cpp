// Maintains the Service kube-system/kube-dns, through which pods reach their node's DNS server.
// Every skiff node holds the Service's addresses locally, so the endpoint of each family is that
// same address. A node with upstream's kubelet does not. While there is one, that endpoint is not
// ready, which only skiff's service proxy disregards, and a second slice lists the servers.
// Otherwise the same is done with the nodes' DNS pods, if there are any, for CNI plugins that
// translate Service addresses themselves. See docs/internals/node.md.
//
// Other Services that select the DNS pods get the same endpoints while there are no such pods.
//
// If kube-dns has a selector, it belongs to a user's own DNS server and is left alone.
#include "controller.hpp"
#include "network/endpoint_plan.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/wellknown/component_labels.hpp"
#include "skiff/api/wellknown/upstream_nodes.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kNamespace = "kube-system";
constexpr const char* kName = "kube-dns";
constexpr const char* kDnsPodPrefix = "skiff-dns-";

bool selects_dns_pods(corev1::Service service) {
  return service.ns() == kNamespace && has_managed_endpoints(service) &&
         service.spec().selector().json() == wellknown::dns_labels();
}

// A DNS pod has the ports dns and dns-tcp.
bool targets_dns(corev1::ServicePort port) {
  const bool udp = port.protocol() == corev1::Protocol::kUDP;
  return port.target_port().as_int() == 53 ||
         port.target_port().as_string() == (udp ? "dns" : "dns-tcp");
}

// A cluster can become dual-stack later.
void set_addresses(Editor<corev1::ServiceSpec> spec, const std::vector<std::string>& addresses) {
  spec.set_cluster_ip(addresses.front());
  if (addresses.size() == 1) {
    spec.set_ip_family_policy(corev1::IPFamilyPolicy::kSingleStack);
    return;
  }
  spec.set_cluster_ips(addresses).set_ip_family_policy(corev1::IPFamilyPolicy::kPreferDualStack);
  spec.clear_ip_families();
  for (const std::string& address : addresses) spec.ip_families().add(family_of(address));
}

Document<corev1::Service> dns_service(const std::vector<std::string>& addresses) {
  Document<corev1::Service> service;
  const auto labels = service.edit().metadata().set_name(kName).set_namespace(kNamespace).labels();
  labels.set("k8s-app", kName);
  labels.set("kubernetes.io/cluster-service", "true");
  labels.set("kubernetes.io/name", "CoreDNS");
  set_addresses(service.edit().spec(), addresses);
  const auto ports = service.edit().spec().ports();
  ports.add().set_name("dns").set_port(53).set_protocol(corev1::Protocol::kUDP);
  ports.add().set_name("dns-tcp").set_port(53).set_protocol(corev1::Protocol::kTCP);
  return service;
}

// The first address's slice has the name of the Service.
std::string dns_slice_name(corev1::Service service, const std::string& address) {
  if (service.spec().cluster_ip() == address) return kName;
  return fmt::format("{}-{}", service.name(), lower(family_of(address)));
}

// `address` is that of cluster DNS in the slice's family.
Document<EndpointSlice> empty_dns_slice(corev1::Service service, const std::string& address,
                                        const std::string& name, std::uint16_t port) {
  Document<EndpointSlice> slice;
  const auto metadata = slice.edit().metadata();
  metadata.set_name(name).set_namespace(kNamespace);
  metadata.labels().set(kServiceName, service.name());
  metadata.labels().set(kManagedBy, kDnsSliceManager);
  Document owner = controller_reference(service);
  owner.edit().clear_block_owner_deletion();
  metadata.owner_references().add(std::move(owner));
  slice.edit().set_address_type(discoveryv1::AddressType::Constant{family_of(address)});
  for (const corev1::ServicePort of_service : service.spec().ports()) {
    if (!targets_dns(of_service)) continue;
    slice.edit()
        .ports()
        .add()
        .set_name(of_service.name())
        .set_port(port)
        .set_protocol(corev1::Protocol::Constant{protocol_or_tcp(of_service.protocol())});
  }
  return slice;
}

void add_dns_endpoint(Editor<EndpointSlice> slice, const std::string& address, bool ready) {
  const auto endpoint = slice.endpoints().add();
  endpoint.addresses().add(address);
  endpoint.conditions().set_ready(ready);
}

std::vector<std::string> ready_dns_addresses(corev1::Node node) {
  return api::is_ready(node) ? wellknown::cluster_dns_addresses(node) : std::vector<std::string>();
}

// By name, because the pods of a user's own DNS server can have the same labels.
bool is_ready_dns_pod(corev1::Pod pod) {
  return pod.ns() == kNamespace && pod.name() == kDnsPodPrefix + pod.spec().node_name() &&
         api::is_ready(pod) && !pod.deleting();
}

class ClusterDnsController final : public LoopController {
 public:
  ClusterDnsController(Context context, std::vector<std::string> addresses)
      : LoopController(context, "cluster-dns"), addresses_(std::move(addresses)) {
    const NamespacedName key{kNamespace, kName};
    enqueue(key);
    const auto key_if_system = [key](api::ObjectView object) {
      return object.ns() == kNamespace ? key : NamespacedName();
    };
    watches<corev1::Service>(key_if_system);
    watches<EndpointSlice>(key_if_system);
    watches<corev1::Pod>(
        [key](auto pod) { return is_ready_dns_pod(pod) ? key : NamespacedName(); });
    watches<corev1::Node>(to_key(key), when::differs(wellknown::runs_upstream_kubelet));
    watches<corev1::Node>(to_key(key), when::differs(ready_dns_addresses));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto service = services_.get(key);
    if (!service) {
      SKIFF_CO_CHECK(co_await services_.create(dns_service(addresses_), &outcome));
      co_return outcome;
    }
    const corev1::ServiceSpec spec = service->spec();
    const bool managed = spec.selector().empty() && spec.cluster_ip() == addresses_.front();
    if (service->deleting()) co_return outcome;
    if (managed && !std::ranges::equal(spec.cluster_ips(), addresses_)) {
      Document next(*service);
      set_addresses(next.edit().spec(), addresses_);
      SKIFF_CO_CHECK(co_await services_.update(std::move(next), &outcome));
      co_return outcome;
    }
    std::vector<Document<EndpointSlice>> desired;
    for (const auto& one : services_.in_namespace(kNamespace)) {
      if (!managed || one->deleting() || (one->name() != kName && !selects_dns_pods(*one)))
        continue;
      for (const std::string& address : addresses_) add_slices(*one, address, desired);
    }
    std::set<std::string> names;
    for (Document<EndpointSlice>& slice : desired) {
      if (slice->endpoints().empty() || slice->ports().empty()) continue;
      names.insert(slice->name());
      SKIFF_CO_CHECK(co_await sync_slice(std::move(slice), &outcome));
    }
    for (const auto& slice : slices_.in_namespace(kNamespace)) {
      if (slice->labels()[kManagedBy] != kDnsSliceManager || names.contains(slice->name()))
        continue;
      if (!managed && service_key(*slice) == key) continue;
      SKIFF_CO_CHECK(co_await slices_.remove(slice, &outcome));
    }
    co_return outcome;
  }

 private:
  void add_slices(corev1::Service service, const std::string& address,
                  std::vector<Document<EndpointSlice>>& out) const {
    const std::string family = family_of(address);
    const std::set<std::string> servers = servers_for_upstream_nodes(family);
    std::set<std::string> pods = dns_pod_addresses(family);
    const bool by_selector = selects_dns_pods(service);
    if (by_selector && (!pods.empty() || !service.spec().ip_families().contains(family))) return;
    if (!servers.empty()) pods.clear();
    const std::string name = dns_slice_name(service, address);
    out.push_back(empty_dns_slice(service, address, name + "-pods", 53));
    for (const std::string& ip : pods) add_dns_endpoint(out.back().edit(), ip, true);
    out.push_back(
        empty_dns_slice(service, address, name + "-servers", wellknown::kClusterDnsHostPort));
    for (const std::string& ip : servers) add_dns_endpoint(out.back().edit(), ip, true);
    out.push_back(empty_dns_slice(service, address, name, 53));
    add_dns_endpoint(out.back().edit(), address, servers.empty() && pods.empty());
    if (by_selector) out.back().edit().metadata().labels().set(wellknown::kOnEveryNode, "");
  }

  // Empty if no node needs them.
  std::set<std::string> servers_for_upstream_nodes(std::string_view family) const {
    std::set<std::string> servers;
    bool needed = false;
    for (const auto node : nodes_.all()) {
      needed = needed || wellknown::runs_upstream_kubelet(*node);
      for (std::string& address : ready_dns_addresses(*node)) {
        if (family_of(address) == family) servers.insert(std::move(address));
      }
    }
    if (!needed) servers.clear();
    return servers;
  }

  std::set<std::string> dns_pod_addresses(std::string_view family) const {
    std::set<std::string> addresses;
    for (const auto& pod : pods_.in_namespace(kNamespace)) {
      if (!is_ready_dns_pod(*pod)) continue;
      for (const corev1::PodIP entry : pod->status().pod_ips()) {
        if (family_of(entry.ip()) == family) addresses.insert(entry.ip());
      }
    }
    return addresses;
  }

  Task<Result<void>> sync_slice(Document<EndpointSlice> desired, Outcome* outcome) {
    const Ptr<EndpointSlice> present = slices_.get(desired->key());
    if (present && present->labels()[kManagedBy] != kDnsSliceManager) co_return Result<void>();
    if (!present) {
      SKIFF_CO_CHECK(co_await slices_.create(std::move(desired), outcome));
    } else if (present->endpoints() != desired->endpoints() ||
               present->ports() != desired->ports()) {
      Document next(*present);
      next.edit().set_endpoints(desired->endpoints()).set_ports(desired->ports());
      SKIFF_CO_CHECK(co_await slices_.update(std::move(next), outcome));
    }
    co_return Result<void>();
  }

  std::vector<std::string> addresses_;
  CachedResource<corev1::Service> services_ = resource<corev1::Service>();
  CachedResource<EndpointSlice> slices_ = resource<EndpointSlice>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
};

}  // namespace

std::unique_ptr<Controller> make_cluster_dns(Context context, const Options& options) {
  auto addresses = split_nonempty<std::string>(options.cluster_dns, ",");
  if (addresses.empty()) return nullptr;
  return std::make_unique<ClusterDnsController>(context, std::move(addresses));
}

}  // namespace skiff::controllers
