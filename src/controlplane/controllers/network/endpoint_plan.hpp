// The pure part of the endpoint controllers: computes a Service's endpoints from its pods, and the
// minimal EndpointSlice changes (KEP-752).
#pragma once

#include <functional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"
#include "pod_tally.hpp"
#include "skiff/api/editors/discovery.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

namespace discoveryv1 = api::discoveryv1;
using discoveryv1::EndpointSlice;

inline constexpr const char* kServiceName = "kubernetes.io/service-name";
inline constexpr const char* kManagedBy = "endpointslice.kubernetes.io/managed-by";
inline constexpr const char* kDnsSliceManager = "cluster-dns-controller.skiff";
inline constexpr const char* kSkipMirror = "endpointslice.kubernetes.io/skip-mirror";
inline constexpr const char* kHeadless = "service.kubernetes.io/headless";
inline constexpr const char* kZone = "topology.kubernetes.io/zone";
inline constexpr std::size_t kMaxPerSlice = 100;

// The key of the Service that a slice belongs to.
api::NamespacedName service_key(EndpointSlice slice);
// An index of EndpointSlices by service_key().
inline constexpr const char* kByService = "service-name";
std::vector<std::string> service_of_slice(EndpointSlice slice);

using SlicePorts = ListDocument<discoveryv1::EndpointPort>;

// Endpoints that can share a slice: one address family, one list of ports.
struct EndpointGroup {
  std::string address_type;  // IPv4, IPv6
  SlicePorts ports = to_list<discoveryv1::EndpointPort>({});
  std::vector<Document<discoveryv1::Endpoint>> endpoints;
};

bool is_headless(corev1::Service service);
// Whether the endpoint controllers compute the Service's endpoints from its selector.
bool has_managed_endpoints(corev1::Service service);
// The protocol's name, with the default for an absent one.
std::string_view protocol_or_tcp(corev1::Protocol protocol);

// Resolves a Service's target ports on this pod, omitting those that the pod lacks.
SlicePorts resolve_ports(corev1::Service service, corev1::Pod pod);

// The zone of a pod's node, which may be "", or nullopt to leave the pod out.
using ZoneOf = std::function<std::optional<std::string>(corev1::Pod pod)>;
// The endpoints of those `pods` that `service` selects.
std::vector<EndpointGroup> endpoint_groups_of(Ptr<corev1::Service> service,
                                              std::vector<Ptr<corev1::Pod>> pods, ZoneOf zone_of,
                                              metrics::Counter& examined);
// The endpoints of the slices that mirror a custom Endpoints object.
std::vector<EndpointGroup> mirrored_groups(corev1::Endpoints endpoints);

struct SliceChanges {
  std::vector<Document<EndpointSlice>> create;
  std::vector<Document<EndpointSlice>> update;
  std::vector<Ptr<EndpointSlice>> remove;
  bool truncated = false;  // further changes did not fit into one plan
  bool empty() const { return create.empty() && update.empty() && remove.empty(); }
};

// The pods whose endpoints may be wrong, if those of all other pods are known to be right.
struct ChangedPods {
  std::set<std::string> names;
  std::set<std::string> slices;  // the names of all slices that have an endpoint of such a pod
};

struct SliceInput {
  std::vector<EndpointGroup> desired;  // with `changed`, only the endpoints of those pods
  std::vector<Ptr<EndpointSlice>> existing;
  // A slice without endpoints: its generateName, namespace, labels and owner.
  Document<EndpointSlice> prototype;
  // Address families that get an empty slice when they would have none.
  std::vector<std::string> placeholders;
  std::optional<ChangedPods> changed;
  // The slices mirror an Endpoints object: they hold up to kMaxAddresses, and existing ones get the
  // prototype's annotations and owner. Otherwise those of another owner are replaced.
  bool mirrors = false;
};

SliceChanges plan_slices(SliceInput input, metrics::Counter& examined);

inline constexpr std::size_t kMaxAddresses = 1000;  // per Endpoints object

// The pod's address in the Service's legacy Endpoints object; "" if it does not belong there.
std::string subset_address(corev1::Service service, corev1::Pod pod);
// The subsets of that object, from the pods that the Service selects.
ListDocument<corev1::EndpointSubset> endpoint_subsets(corev1::Service service,
                                                      std::span<const Ptr<corev1::Pod>> pods);

}  // namespace skiff::controllers
