// The pure part of the APIService controllers.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "objects.hpp"
#include "skiff/api/editors/apiregistration.hpp"
#include "skiff/api/views/discovery.hpp"

namespace skiff::controllers {

using api::apiregistrationv1::APIService;

// The action for the APIService of a group-version that CRDs may serve.
enum class Registration { leave, create, update, remove };

// Builds the APIService `name` ("v1.example.com") for a served CRD version.
Document<APIService> custom_api_service(const std::string& name);
// `present` may be unset. `served` is true if a CRD serves this group-version. APIServices without
// the automanaged label are left alone.
Registration plan_registration(APIService present, APIService desired, bool served);

// The Available condition of an APIService, before its endpoints are probed.
struct Availability {
  bool available = false;
  std::string reason;
  std::string message;
  std::vector<std::string> endpoints;  // "10.42.0.7:8443"; at least one must respond
};
// `service` is unset if it does not exist. `slices` are its EndpointSlices.
Availability plan_availability(APIService api_service, corev1::Service service,
                               std::span<const Ptr<api::discoveryv1::EndpointSlice>> slices);

// Returns the discovery URL to probe: "https://10.42.0.7:8443/apis/example.com/v1".
std::string probe_url(APIService api_service, const std::string& endpoint);

}  // namespace skiff::controllers
