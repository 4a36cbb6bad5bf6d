// Resolves a Service to one of its ready endpoints, which the API server connects to directly so
// that it works wherever the server runs.
#pragma once

#include <string>

#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::apiserver {

// Resolves {namespace, name, port (default 443)} to an address such as "10.42.0.7:8444". Fails with
// unavailable, in upstream's wording, if there is no endpoint.
Result<std::string> endpoint_of(registry::Registry& registry,
                                api::admissionregistrationv1::ServiceReference reference);

}  // namespace skiff::apiserver
