// Resolves a Service's backend addresses from its EndpointSlices. Pure functions.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "skiff/api/views/core.hpp"
#include "skiff/api/views/discovery.hpp"

namespace skiff::client {

// Returns the name of the Service's port `number` ("" if unnamed), or nullopt if it has no such
// port.
std::optional<std::string> port_name(api::corev1::Service service, std::int64_t number);

// Appends "10.42.0.7:8443" for every ready address in `slice` that serves the port called `name`;
// IPv6 in brackets.
void append_ready(api::discoveryv1::EndpointSlice slice, const std::string& name,
                  std::vector<std::string>& out);

}  // namespace skiff::client
