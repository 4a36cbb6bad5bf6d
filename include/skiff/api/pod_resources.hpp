// A pod's total resource requests and limits, covering containers, init containers, sidecars
// (KEP-753), pod-level resources (KEP-2837), overhead, and resources still held during an in-place
// resize (KEP-1287). Pure functions.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"

namespace skiff::api {

// By resource name: "cpu", "memory", "hugepages-2Mi", "example.com/gpu".
using Amounts = std::map<std::string, Quantity, std::less<>>;

// Parses a ResourceList, skipping members that are not quantities.
Amounts amounts_of(const Value& list);
void add(Amounts& to, const Amounts& more);
void raise(Amounts& to, const Amounts& other);  // per-resource maximum

// Empty for null and for anything that is not a quantity.
std::optional<Quantity> read_quantity(const Value& value);

struct ResourceOptions {
  // Count what the status says that containers still hold during an in-place resize.
  bool use_status = true;
  // Assumed for each container that does not name the resource.
  Amounts container_defaults;
};

Amounts pod_requests(const Value& pod, const ResourceOptions& options = {});
Amounts pod_limits(const Value& pod, const ResourceOptions& options = {});
// Returns the aggregate requests of a PodSpec's containers, ignoring pod-level resources.
Amounts container_requests(const Value& spec);

}  // namespace skiff::api
