// The pure part of the APIService controllers.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

// The action for the APIService of a group-version that CRDs may serve.
enum class Registration { leave, create, update, remove };

// Builds the APIService `name` ("v1.example.com") for a served CRD version.
Value custom_api_service(const std::string& name);
// `present` may be null. `served` is true if a CRD serves this group-version. APIServices without
// the automanaged label are left alone.
Registration plan_registration(const Value* present, const Value& desired, bool served);

// Whether an APIService's backend can be probed.
struct Availability {
  Value condition;                     // Available, as far as the cluster's objects tell
  std::vector<std::string> endpoints;  // "10.42.0.7:8443"; at least one must respond
};
// `service` may be null: it does not exist. `slices` are its EndpointSlices.
Availability plan_availability(const Value& api_service, const Value* service,
                               std::span<const ObjectPtr> slices, WallTime now);

// Returns the discovery URL to probe: "https://10.42.0.7:8443/apis/example.com/v1".
std::string probe_url(const Value& api_service, const std::string& endpoint);

}  // namespace skiff::controllers
