// Dynamic Resource Allocation (DRA) device selectors of ResourceClaims and DeviceClasses: a CEL
// expression evaluated on one device of a ResourceSlice (KEP-4381, "CEL expressions"). It sees
// `device` with driver, attributes and capacity, the latter two by domain and name:
//
//   device.driver == "gpu.example.com" && device.attributes["gpu.example.com"].cores > 8
//
// Immutable; may be used from any thread.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "skiff/api/views/resource.hpp"

namespace skiff::api {

namespace cel {
class Program;
}

class DeviceSelector {
 public:
  // Validates an expression before it is stored. Fails, in upstream's wording, with bad_request, or
  // with forbidden if the estimated cost is too high.
  static Result<void> check(std::string_view expression);

  // Fails with bad_request if the expression cannot be parsed.
  static Result<DeviceSelector> compile(std::string_view expression);

  // Fails with bad_request on an evaluation error, such as access to a missing attribute. Adds the
  // CEL cost of the evaluation to `*cost`, if given.
  Result<bool> matches(const std::string& driver, resourcev1::Device device,
                       std::size_t* cost = nullptr) const;

 private:
  std::shared_ptr<const cel::Program> program_;
};

}  // namespace skiff::api
