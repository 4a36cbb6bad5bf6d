// The pure part of the APIService controllers.
#pragma once

#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

// What becomes of the registration of a group-version that CustomResourceDefinitions may serve.
enum class Registration { leave, create, update, remove };

// Builds the APIService `name` ("v1.example.com") for a served CRD version.
Value custom_api_service(const std::string& name);
// `present` may be null. `served`: a definition serves this group-version. What users have made
// their own (no label automanaged) is left alone.
Registration plan_registration(const Value* present, const Value& wanted, bool served);

// Whether the server behind an APIService can be asked at all.
struct Reach {
  Value condition;                     // Available, as far as the cluster's objects tell
  std::vector<std::string> endpoints;  // "10.42.0.7:8443": one of these has to answer; empty: none
};
// `service` may be null: it does not exist. `slices` are its EndpointSlices.
Reach plan_reach(const Value& api_service, const Value* service, std::span<const ObjectPtr> slices,
                 WallTime now);

// "https://10.42.0.7:8443/apis/example.com/v1": what every aggregated server answers.
std::string probe_url(const Value& api_service, const std::string& endpoint);

}  // namespace skiff::controllers
