// The pure part of the endpoint controllers: computes a Service's endpoints from its pods, and the
// minimal EndpointSlice changes (KEP-752).
#pragma once

#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"
#include "pod_tally.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

inline constexpr const char* kServiceName = "kubernetes.io/service-name";
inline constexpr const char* kManagedBy = "endpointslice.kubernetes.io/managed-by";
inline constexpr const char* kHeadless = "service.kubernetes.io/headless";
inline constexpr const char* kZone = "topology.kubernetes.io/zone";
inline constexpr std::size_t kMaxPerSlice = 100;

// An index of EndpointSlices: "NAMESPACE/NAME" of the Service each belongs to.
inline constexpr const char* kByService = "service-name";
std::vector<std::string> service_of_slice(const api::Object& slice);

// Endpoints that share a slice: one address family, one list of ports.
struct EndpointGroup {
  std::string address_type;  // IPv4, IPv6
  Value ports;               // array of EndpointPort
  std::vector<Value> endpoints;
};

bool headless(const Value& service);
// "IPv4" or "IPv6" for an address.
std::string family_of(std::string_view ip);
// The pod's address of a family; "" when it has none.
std::string pod_ip(const Value& pod, std::string_view family);

// Resolves a Service's target ports on this pod, omitting those that the pod lacks.
Value resolve_ports(const Value& service, const Value& pod);
// Whether the pod's address is worth publishing. `terminating_too`: also while it is being deleted.
bool belongs_in_endpoints(const Value& pod, bool terminating_too);

using ZoneOf = std::function<std::string(const std::string& node)>;
// The endpoints of those `pods` that the Service `object` selects.
Task<std::vector<EndpointGroup>> service_groups(ObjectPtr object, std::vector<ObjectPtr> pods,
                                                ZoneOf zone_of, ScanPacer* pacer);
// Slices that mirror a custom Endpoints object.
std::vector<EndpointGroup> mirrored_groups(const Value& endpoints);

struct SliceChanges {
  std::vector<Value> create;
  std::vector<Value> update;  // whole objects
  std::vector<ObjectPtr> remove;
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
  std::vector<ObjectPtr> existing;
  // A slice without endpoints: its generateName, namespace, labels, annotations and owner.
  Value frame;
  // Address families that get an empty slice when they would have none.
  std::vector<std::string> placeholders;
  std::optional<ChangedPods> changed;
};

Task<SliceChanges> plan_slices(SliceInput input, ScanPacer* pacer);

inline constexpr std::size_t kMaxAddresses = 1000;  // per Endpoints object

// The pod's address in the Service's legacy Endpoints object; "" if it does not belong there.
std::string subset_address(const Value& service, const Value& pod);
// The subsets of that object, from the pods that the Service selects.
Value endpoint_subsets(const Value& service, std::span<const ObjectPtr> pods);

}  // namespace skiff::controllers
