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
using ResourceList = std::map<std::string, Quantity, std::less<>>;

// Parses a ResourceList, skipping members that are not quantities.
ResourceList amounts_of(const Value& list);
Value to_value(const ResourceList& amounts);
void add(ResourceList& to, const ResourceList& more);
void merge_max(ResourceList& to, const ResourceList& other);  // per-resource maximum

// Empty for null and for anything that is not a quantity.
std::optional<Quantity> read_quantity(const Value& value);

struct ResourceOptions {
  // Include the resources that the status reports as still allocated during an in-place resize.
  bool use_status = true;
  // Assumed for each container that does not name the resource.
  ResourceList container_defaults;
};

ResourceList pod_requests(const Value& pod, const ResourceOptions& options = {});
ResourceList pod_limits(const Value& pod, const ResourceOptions& options = {});
// Returns the aggregate requests of a PodSpec's containers, ignoring pod-level resources.
ResourceList container_requests(const Value& spec);

}  // namespace skiff::api
